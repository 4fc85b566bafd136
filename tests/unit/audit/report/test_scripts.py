"""The page shows each script once."""

from requorum.audit.report.scripts import Scripts
from requorum.hosts.facts.host import commands


def test_each_script_is_listed_once_and_can_be_read_in_full() -> None:
    texts = list(commands("/backup").values())
    scripts = Scripts()
    numbers = {text: scripts.refer_to(text) for text in texts * 3}
    listing = scripts.list_all()
    assert len(listing.scripts) == len(set(numbers.values()) - {0})
    for script in listing.scripts:
        whole = "".join(piece if isinstance(piece, str) else piece.text for piece in script.pieces)
        assert numbers[whole] == script.number
    own = sum(len(piece) for script in listing.scripts for piece in script.pieces if isinstance(piece, str))
    assert own + sum(len(part.text) for part in listing.parts) < 0.7 * sum(map(len, texts))
