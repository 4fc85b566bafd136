"""The examples of docs/guides/extend.md, and strict fakes of the pager, the chat and the Alertmanager that they call."""

import json
import re
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

PAGE = Path(__file__).parents[2] / "docs/guides/extend.md"


def write_examples(directory: Path) -> None:
    """Write each Python block of the page to the path in its first line, below the directory's site/."""
    blocks = re.findall(r"```python\n(# (\S+)\n.*?)```", PAGE.read_text(), re.DOTALL)
    assert len(blocks) == 2
    for source, path in blocks:
        file = directory / "site" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(source)


@dataclass
class Services:
    """The state of the fakes."""

    variables: dict[str, str] = field(default_factory=dict)
    """The environment in which the example finds them."""
    down: set[str] = field(default_factory=set)
    """Any of "pager" and "alertmanager"."""
    pages: list[str] = field(default_factory=list)
    posts: list[str] = field(default_factory=list)
    """What the chat has received."""
    silences: dict[str, str] = field(default_factory=dict)
    """The state of each silence, by its ID."""

    def answer(self, method: str, path: str, body: Any) -> tuple[int, object]:
        """Return the status and the body. Raises KeyError, TypeError or ValueError for a malformed request."""
        if (method, path) == ("POST", "/chat/hook"):
            self.posts.append(body["text"])
            return 200, "ok"
        if ("pager" if path == "/pager/hook" else "alertmanager") in self.down:
            return 503, "down"
        if (method, path) == ("POST", "/pager/hook"):
            self.pages.append(body["text"])
            return 200, "ok"
        if (method, path) == ("POST", "/api/v2/silences"):
            return self._create_silence(body)
        silence = path.removeprefix("/api/v2/silence/")
        if method == "DELETE" and self.silences.get(silence) == "active":
            self.silences[silence] = "expired"
            return 200, ""
        return 404, "not found"

    def _create_silence(self, body: Any) -> tuple[int, object]:
        start, end = (datetime.fromisoformat(body[key]) for key in ("startsAt", "endsAt"))
        has_matchers = body["matchers"] and all({"name", "value", "isRegex"} <= set(one) for one in body["matchers"])
        if not (has_matchers and body["createdBy"] and body["comment"] and start.tzinfo and start < end):
            return 422, "invalid silence"
        silence = str(uuid.uuid4())
        self.silences[silence] = "active"
        return 200, {"silenceID": silence}


@contextmanager
def serving() -> Iterator[Services]:
    """Serve the fakes on loopback."""
    services = Services()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            try:
                is_json = self.headers["Content-Type"] == "application/json"
                status, body = services.answer(self.command, self.path, json.loads(data) if data and is_json else None)
            except (KeyError, TypeError, ValueError) as error:
                status, body = 400, repr(error)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        def do_DELETE(self) -> None:
            self.do_POST()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        services.variables = {"PAGER_WEBHOOK": f"{url}/pager/hook", "ALERTMANAGER_URL": url, "no_proxy": "127.0.0.1"}
        services.variables["CHAT_WEBHOOK"] = f"{url}/chat/hook"
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield services
        finally:
            server.shutdown()
            thread.join()
