"""Store values as JSON in the StatefulSet's annotations."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import TypeVar

from requorum.audit.decoding import decode
from requorum.inventory.statefulset import Target
from requorum.remote import RemoteError


@dataclass(frozen=True)
class Stored:
    """A value whose field names are a stored format."""

    def text(self) -> str:
        return json.dumps(asdict(self), separators=(",", ":"))


_Value = TypeVar("_Value", bound=Stored)


def parse_annotation(kind: type[_Value], name: str, annotations: Mapping[str, str], target: Target) -> _Value | None:
    """Return the value of an annotation, if it exists. Raises RemoteError if it is malformed."""
    if name not in annotations:
        return None
    try:
        return decode(kind, json.loads(annotations[name]))
    except ValueError as error:
        raise RemoteError(
            str(target),
            expected=f"a marker of Requorum in the annotation {name}",
            found=str(error),
            advice="Use the version of Requorum that began the recovery. If the annotation was edited, undo that.",
        ) from None
