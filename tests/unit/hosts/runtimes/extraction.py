"""The script that extracts etcd's programs from an image."""

from requorum.hosts.runtimes.image_tools import ExtractTools
from tests.unit.hosts.runtimes.rooted_shell import HOST


def extract_script(image: str = "IMAGE") -> str:
    return ExtractTools(HOST, image).script().replace("/proc/[0-9]*/comm", "/nowhere")
