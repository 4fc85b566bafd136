"""Sample runs, and a parser for their HTML reports."""

from html.parser import HTMLParser

from tests.unit.audit.journals import hostile, interrupted, recovery, refused

RUNS = {"recovery": recovery, "refused": refused, "interrupted": interrupted, "hostile": hostile}
VOID = {"meta", "br", "hr"}


class Page(HTMLParser):
    """Collect the elements, attributes and text of a page, and assert that the elements nest properly."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.open: list[str] = []
        self.tags: set[str] = set()
        self.attributes: list[tuple[str, str]] = []
        self.text = ""
        self.feed(text)
        self.close()
        assert self.open == []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.add(tag)
        self.attributes += [(name, value or "") for name, value in attrs]
        if tag not in VOID:
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.text += data
