"""The examples of docs/guides/extend.md, and a local HTTP server that receives the notification."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs/guides/extend.md"


def write_examples(directory: Path) -> None:
    """Write each Python block of the page to the path in its first line."""
    blocks = re.findall(r"```python\n(# (\S+)\n.*?)```", PAGE.read_text(), re.DOTALL)
    assert len(blocks) == 2
    for source, path in blocks:
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_text(source)


@contextmanager
def webhook(status: int = 204) -> Iterator[tuple[str, list[str]]]:
    """Yield the server's URL and the messages that it has received."""
    messages: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["text"])
            self.send_response(status)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/", messages
        finally:
            server.shutdown()
            thread.join()
