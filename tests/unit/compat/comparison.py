"""Run a command with a release and with today's code, and compare what scripts can read in the output."""

from collections.abc import Iterator
from pathlib import Path

from tests.plugin.machine_output import document_of, samples
from tests.releases import PROJECT

TESTED_VALUES = (".schema", ".command", ".exit", ".class", ".verdict", ".kind", ".auth", ".starts", ".codes[]")
"""Scripts test the values of these fields. Of the others, only the type is compared."""


def fields_of(value: object, path: str) -> Iterator[str]:
    """Yield the path and the type of everything in a JSON document, and the values that scripts test."""
    yield path
    if value is not None:
        yield f"{path}: {value if path.endswith(TESTED_VALUES) else type(value)}"
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from fields_of(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from fields_of(inner, f"{path}[]")


class Comparison:
    """Runs commands with a release and with today's code, in one directory."""

    def __init__(self, checkout: Path, directory: Path) -> None:
        self.checkout = checkout
        self.directory = directory

    def __call__(self, line: str, exit: int = 0) -> tuple[dict, dict]:
        """Assert that today's output has all that the release's has. Return the release's document, and today's.

        In the line, `{side}` becomes `then` or `now`, so that each writes its own files.
        """
        documents, found = [], []
        for side, checkout in (("then", self.checkout), ("now", PROJECT)):
            variables = {"PYTHONPATH": str(checkout), "PYTHONDONTWRITEBYTECODE": ""}
            documents.append(document_of(self.directory, line.format(side=side), exit, **variables))
            metrics = samples(self.directory / f"{side}.prom") if "--prometheus" in line else ()
            found.append({*fields_of(documents[-1], ""), *metrics})
        assert list(self.checkout.glob("requorum/cli/__pycache__/json_output.*")), "the release did not run"
        assert found[0] - found[1] == set(), line
        return documents[0], documents[1]

    def columns(self, path: str | Path) -> list[list[str]]:
        """Return the first two columns of a list of keys, without its comments."""
        lines = (self.directory / path).read_text(encoding="utf-8").splitlines()
        return [line.split("\t")[:2] for line in lines if not line.startswith("#")]
