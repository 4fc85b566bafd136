"""Run tests in a child process, so that neither a mutant nor a cache outlives them."""

import os
import resource
import signal
import tempfile
import traceback
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from contextlib import suppress
from multiprocessing import Pipe, get_context
from multiprocessing.connection import Connection
from typing import Any

MAX_BYTES = 3 << 30
"""This stops a mutant that allocates in an endless loop."""

_work: Callable[[Any], Any]


def run_in_child(work: Callable[[Connection], None], patience: float) -> list[Any]:
    """Fork, and return what `work` has sent. Raise TimeoutError if it sends nothing for `patience` seconds.

    If this process is killed, the child ends when it sends its next message.
    """
    reader, writer = Pipe(duplex=False)
    with reader, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        child = os.fork()
        if child == 0:
            reader.close()
            _be_child(work, writer, directory)
        writer.close()
        messages = []
        try:
            while reader.poll(patience):
                messages.append(reader.recv())
            raise TimeoutError
        except EOFError:
            return messages
        finally:
            with suppress(ProcessLookupError):
                os.killpg(child, signal.SIGKILL)
            os.waitpid(child, 0)


def _be_child(work: Callable[[Connection], None], writer: Connection, directory: str) -> None:
    try:
        os.setsid()
        os.environ["PYTEST_DEBUG_TEMPROOT"] = directory
        resource.setrlimit(resource.RLIMIT_DATA, (MAX_BYTES, MAX_BYTES))
        errors = os.fdopen(os.dup(2), "w", buffering=1)
        nowhere = os.open(os.devnull, os.O_RDWR)
        for stream in (0, 1, 2):
            os.dup2(nowhere, stream)
        try:
            work(writer)
        except BrokenPipeError:
            pass
        except Exception:  # noqa: BLE001
            traceback.print_exc(file=errors)
    finally:
        os._exit(0)


def map_in_workers(work: Callable[[Any], Any], tasks: Iterable[Any], processes: int) -> Iterator[Any]:
    """Yield the results as they come. The workers inherit `work` by a fork, because collected tests cannot be pickled."""
    global _work
    _work = work
    pool = ProcessPoolExecutor(processes, mp_context=get_context("fork"))
    try:
        for future in as_completed([pool.submit(_call_work, task) for task in tasks]):
            yield future.result()
    finally:
        pool.shutdown(cancel_futures=True)


def _call_work(task: Any) -> Any:
    return _work(task)
