"""Shorten the names of hosts by a domain that they all share.

Only names that stand for a host are shortened. A name within a sentence may be part of a certificate or a setting.
"""

import re
from collections.abc import Sequence


class HostNames:
    def __init__(self, names: Sequence[str]) -> None:
        domains = {name.partition(".")[2] for name in names}
        is_address = any(name.replace(".", "").isdecimal() for name in names)
        self._short = {}
        if len(domains) == 1 and not is_address:
            self._short = {name: name.partition(".")[0] for name in names}
        longest_first = sorted(names, key=len, reverse=True)
        any_name = "|".join(map(re.escape, longest_first)) or "(?!)"
        # Commands and flags are matched as a whole, so that they stay as they are.
        self._name = re.compile(rf"^ .*|`[^`]*`|(?<![\w./@-])(?:{any_name})(?![\w/-]|[.:][\w/])", re.MULTILINE)
        self._subject = re.compile(rf"\A(?:For )?(?:(?:{any_name})(?:, | \(similar on |\))?)+(?=[.:](?:\s|\Z)|\Z)")

    def shorten(self, text: str) -> str:
        """Return a text in which every name stands for its host, such as a list of hosts, with the short names."""
        return self._name.sub(lambda match: self._short.get(match[0], match[0]), text)

    def shorten_subject(self, text: str) -> str:
        """Return a message with the short names in the list of hosts with which it begins."""
        return self._subject.sub(lambda match: self.shorten(match[0]), text)
