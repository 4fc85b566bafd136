"""Make a host's disk, CPU or link really slow, for as long as a block runs."""

import os
import queue
import shlex
import socket
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

from lab import network
from lab.cluster import Lab
from lab.shell import run
from lab.spec import Host

_STORAGE = "/.storage"
_MAKE_LOOP_DEVICES = """[ -e /dev/loop-control ] || mknod /dev/loop-control c 10 237
for number in $(seq 0 63); do
    [ -e "/dev/loop$number" ] || mknod "/dev/loop$number" b 7 "$number"
done"""
_STALL = """while fsfreeze -f "$1"; do
    read -rt "$2"
    status=$?
    fsfreeze -u "$1"
    ((status > 128)) || break
done"""
"""It thaws the storage and ends when its input closes, even if this process was killed."""
_ALL_PROTOCOLS = socket.htons(3)
_SOL_PACKET = 263
_PACKET_VNET_HDR = 15
"""With this option, a frame keeps the header that says which checksums and segments the kernel has left undone."""
_SO_RCVBUFFORCE = 33
_LARGEST_FRAME = 1 << 17


def move_to_shared_storage(lab: Lab, host: str | Host, directory: str) -> None:
    """Put a directory of a host on a block device that `stalling` can hold up. Nothing may use it meanwhile.

    The device lasts until the host is powered off.
    """
    lab.run(host, _MAKE_LOOP_DEVICES)
    # Not every host has mkfs. The device's backing file is on another file system, which can be frozen.
    run(["mkfs.ext4", "-q", str(lab.path_on(host, f"{_STORAGE}.img")), "2G"])
    lab.run(host, f"mkdir {_STORAGE} && mount -o loop {_STORAGE}.img {_STORAGE}")
    source = lab.path_on(host, directory)
    before = source.stat()
    run(["mkfs.ext4", "-q", "-d", str(source), str(lab.path_on(host, f"{_STORAGE}/disk")), "1800M"])
    # A stopped pod may have a bind mount of the old directory. Unmounting that would take a mount on it along.
    quoted = shlex.quote(directory)
    lab.run(host, f"mv {quoted} {_STORAGE}.old && mkdir {quoted} && mount -o loop {_STORAGE}/disk {quoted}")
    (source / "lost+found").rmdir()
    os.chown(source, before.st_uid, before.st_gid)
    source.chmod(before.st_mode)


@contextmanager
def stalling(lab: Lab, hosts: Iterable[str | Host], seconds: float) -> Iterator[None]:
    """Freeze the hosts' shared storage for this long, again and again. A sync on it then really waits."""
    with ExitStack() as cleanup:
        for host in hosts:
            command = ["bash", "-c", _STALL, "stall", str(lab.path_on(host, _STORAGE)), str(seconds)]
            cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True))
        yield


@contextmanager
def starving(lab: Lab, host: str | Host) -> Iterator[None]:
    """Make etcd share one CPU with busy processes that have priority. Not every machine gives its hosts CPU limits."""
    cpu = min(os.sched_getaffinity(0))
    pid = lab.run(host, "pidof etcd").stdout.strip()
    loops = 'for _ in 1 2 3; do setsid bash -c "while :; do :; done" & done; wait'
    lab.run(host, f"systemd-run --quiet --collect --unit=neighbour taskset -c {cpu} bash -c '{loops}'")
    try:
        lab.run(host, f"taskset --all-tasks -cp {cpu} {pid} && chrt --all-tasks --idle -p 0 {pid}")
        lab.run(host, f"[ ! -e /proc/{pid}/autogroup ] || echo 19 > /proc/{pid}/autogroup")
        yield
    finally:
        lab.run(host, "systemctl stop neighbour")


@contextmanager
def delaying(lab: Lab, host: str | Host, seconds: float) -> Iterator[None]:
    """Delay every frame to and from a host by this time. Not every kernel has netem, so threads relay the frames."""
    record = lab.record
    cable = network.cable(record, lab.host(host))
    on_bridge = f"{cable[:14]}b"
    relayed = f"{cable[:14]}r"
    has_ended = threading.Event()
    with ExitStack() as cleanup:
        run(["ip", "link", "add", relayed, "up", "type", "veth", "peer", "name", on_bridge])
        cleanup.callback(run, ["ip", "link", "delete", relayed])
        ends = [cleanup.enter_context(_open_interface(name)) for name in (cable, relayed)]
        pool = cleanup.enter_context(ThreadPoolExecutor(max_workers=4))
        cleanup.callback(has_ended.set)
        for source, target in (ends, ends[::-1]):
            frames: queue.Queue[tuple[float, bytes] | None] = queue.Queue()
            pool.submit(_receive, source, frames, seconds, has_ended)
            pool.submit(_send, target, frames)
        run(["ip", "link", "set", cable, "nomaster"])
        cleanup.callback(run, ["ip", "link", "set", cable, "master", record.bridge])
        run(["ip", "link", "set", on_bridge, "up", "master", record.bridge])
        yield


@contextmanager
def throttling(lab: Lab, host: str | Host, kilobytes_per_second: int) -> Iterator[None]:
    """Limit the rate at which a host receives large packets. Small ones, such as heartbeats, still pass at once."""
    nft = ["ip", "netns", "exec", network.namespace(lab.record, lab.host(host)), "nft"]
    rule = f"iifname != lo meta length > 1000 limit rate over {kilobytes_per_second} kbytes/second drop"
    run([*nft, f"table inet throttle {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}"])
    try:
        yield
    finally:
        run([*nft, "delete table inet throttle"])


def _open_interface(name: str) -> socket.socket:
    interface = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    interface.setsockopt(_SOL_PACKET, _PACKET_VNET_HDR, 1)
    interface.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 24)
    interface.bind((name, socket.ntohs(_ALL_PROTOCOLS)))
    interface.settimeout(0.2)
    return interface


def _receive(
    source: socket.socket, frames: queue.Queue[tuple[float, bytes] | None], seconds: float, has_ended: threading.Event
) -> None:
    while not has_ended.is_set():
        with suppress(OSError):  # That includes the timeout, after which the event is tested again.
            frame, address = source.recvfrom(_LARGEST_FRAME)
            if address[2] != socket.PACKET_OUTGOING:
                frames.put((time.monotonic() + seconds, frame))
    frames.put(None)


def _send(target: socket.socket, frames: queue.Queue[tuple[float, bytes] | None]) -> None:
    for due, frame in iter(frames.get, None):
        time.sleep(max(0.0, due - time.monotonic()))
        with suppress(OSError):  # TCP sends a lost frame again.
            target.send(frame)
