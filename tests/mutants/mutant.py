"""A mutant, and the two ways to put it into a process. Neither writes a file."""

import importlib
import inspect
import sys
from dataclasses import dataclass
from difflib import unified_diff
from functools import cached_property
from importlib.machinery import SourceFileLoader
from importlib.util import spec_from_file_location
from types import CodeType, FunctionType

from tests.mutants.scope import ROOT, read


@dataclass(frozen=True)
class Mutant:
    name: str
    """FILE::OWNER::HASH. It stays the same until the mutated statement is changed or moved to another owner."""
    kind: str
    line: int
    statement: int | None
    """The first line of the mutated statement; None if it is in no function's body, and thus runs on import."""
    source: str
    """The whole mutated module."""

    @property
    def file(self) -> str:
        return self.name.split("::")[0]

    @property
    def owner(self) -> str:
        """The qualified name of the function, constant or field that is mutated."""
        return self.name.split("::")[1]

    @property
    def diff(self) -> str:
        lines = list(unified_diff(read(self.file).splitlines(), self.source.splitlines(), n=0, lineterm=""))
        return "\n".join(line for line in lines[2:] if not line.startswith("@@"))

    def compile(self) -> CodeType:
        return compile(self.source, str(ROOT / self.file), "exec", dont_inherit=True)


def module_name(file: str) -> str:
    return file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def replace_function(file: str, module_code: CodeType, owner: str, *, dry_run: bool = False) -> bool:
    """Give an imported function the code that it has in another version of its module. Return whether that was possible.

    The function remains the same object, so the change also reaches the tables and the modules that refer to it.
    """
    target = importlib.import_module(module_name(file))
    code = module_code
    for name in owner.split("."):
        target = vars(target).get(name)
        definitions = [const for const in code.co_consts if isinstance(const, CodeType) and const.co_name == name]
        if len(definitions) != 1:
            return False
        code = definitions[0]
    if isinstance(target, property):
        target = target.fget
    elif isinstance(target, cached_property):
        target = target.func
    function = inspect.unwrap(target)
    if not isinstance(function, FunctionType):
        return False
    for key in ("co_name", "co_firstlineno", "co_freevars"):
        if getattr(function.__code__, key) != getattr(code, key):  # A decorator hides the function.
            return False
    if not dry_run:
        function.__code__ = code
    return True


def replace_on_import(mutant: Mutant) -> None:
    """Make the coming import of the module load the mutant."""
    module = module_name(mutant.file)
    assert module not in sys.modules, f"{module} is already imported."

    class Importer(SourceFileLoader):
        def find_spec(self, name, path=None, target=None):
            return spec_from_file_location(name, self.path, loader=self) if name == module else None

        def get_code(self, name):  # The inherited method would read and write cached bytecode.
            return mutant.compile()

    sys.meta_path.insert(0, Importer(module, str(ROOT / mutant.file)))
