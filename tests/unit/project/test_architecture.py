"""Rules of the architecture that import-linter cannot express."""

import ast
import inspect
import re
import sys
from collections.abc import Iterator
from functools import cache
from graphlib import CycleError, TopologicalSorter
from importlib.metadata import packages_distributions
from importlib.util import resolve_name
from pathlib import Path

import pytest

from requorum.hosts.launchers.kinds.registry import list_kinds

pytestmark = pytest.mark.slow

PROJECT = Path(__file__).parents[3]
CORE = ("common", "etcd", "inventory", "audit", "remote", "offline", "run", "plugin")
PURE = (
    "common/parsing",
    "etcd",
    "remote/probes",
    "offline/logs",
    "hosts/facts",
    "hosts/diagnosis",
    "hosts/launchers",
    "hosts/runtimes",
    "hosts/operations",
)
DOES_IO = {
    "asyncio", "fcntl", "ftplib", "glob", "http", "io", "multiprocessing", "os", "paramiko", "pty", "select", "selectors",
    "shutil", "signal", "socket", "ssl", "subprocess", "tarfile", "tempfile", "testinfra", "threading", "time", "zipfile",
}  # fmt: skip


def files(*directories: str) -> list[Path]:
    found = sorted(path for directory in directories for path in (PROJECT / directory).rglob("*.py"))
    assert found
    return found


@cache
def nodes(path: Path) -> list[ast.AST]:
    return list(ast.walk(ast.parse(path.read_text(encoding="utf-8"), str(path))))


@pytest.fixture(scope="module", autouse=True)
def _forget_nodes() -> Iterator[None]:
    yield
    nodes.cache_clear()


def imports(path: Path) -> set[str]:
    found = {alias.name for node in nodes(path) if isinstance(node, ast.Import) for alias in node.names}
    return found | {node.module or "." for node in nodes(path) if isinstance(node, ast.ImportFrom)}


def calls(path: Path) -> set[str]:
    functions = [node.func for node in nodes(path) if isinstance(node, ast.Call)]
    return {one.attr if isinstance(one, ast.Attribute) else getattr(one, "id", "") for one in functions}


@pytest.mark.parametrize("package", PURE)
def test_pure_packages_do_no_io(package: str) -> None:
    for path in files(f"requorum/{package}"):
        assert not {name.partition(".")[0] for name in imports(path)} & DOES_IO, path
        assert not calls(path) & {"open", "print", "input", "read_text", "read_bytes", "write_text", "write_bytes"}, (
            path
        )


def test_the_library_never_asserts() -> None:
    """`python -O` would remove its assertions."""
    assert [path for path in files("requorum") if any(isinstance(node, ast.Assert) for node in nodes(path))] == []


def is_applying_change(node: ast.AST) -> bool:
    """A change may extend its base class's `do`, which only the executor can have called."""
    return isinstance(node, ast.Attribute) and node.attr in ("do", "do_with") and ast.unparse(node.value) != "super()"


def test_only_the_executor_applies_changes() -> None:
    paths = files("requorum", "runbook", "checks")
    users = [path for path in paths if any(map(is_applying_change, nodes(path)))]
    assert users == [PROJECT / "requorum/run/executor.py"]


def test_steps_and_checks_import_only_the_modules_that_are_meant_for_them() -> None:
    for path in files("runbook", "checks"):
        if path.parent.name in ("statefulset", "k3s"):
            allowed = {f"requorum.{path.parent.name}.internal"}
        else:
            allowed = {"requorum.api", "requorum.internal"}
        imported = {name for name in imports(path) if name.partition(".")[0] not in sys.stdlib_module_names}
        assert imported <= allowed, path


def test_the_diagnosis_is_independent_of_platform_and_configuration_file() -> None:
    specific = re.compile(r"openshift|flannel|etcd\.conf\b", re.IGNORECASE)
    assert [
        path for path in files("requorum/hosts/diagnosis") if specific.search(path.read_text(encoding="utf-8"))
    ] == []


def find_import_cycle(root: Path, paths: list[Path]) -> list[str]:
    """Return the modules of a cycle among these files, if any. Imports for type checking and within functions count."""
    modules = {}
    for path in paths:
        name = ".".join(path.relative_to(root).with_suffix("").parts)
        modules[name.removesuffix(".__init__")] = path

    graph: TopologicalSorter[str] = TopologicalSorter()
    for name, path in modules.items():
        package = ".".join(path.parent.relative_to(root).parts)
        for node in nodes(path):
            if isinstance(node, ast.Import):
                graph.add(name, *(alias.name for alias in node.names))
            elif isinstance(node, ast.ImportFrom):
                source = resolve_name("." * node.level + (node.module or ""), package)
                for alias in node.names:
                    submodule = f"{source}.{alias.name}"
                    graph.add(name, submodule if submodule in modules else source)
    try:
        graph.prepare()
    except CycleError as error:
        return error.args[1]
    return []


@pytest.mark.parametrize(
    "source",
    [
        "import package.first",
        "from . import first",
        "if TYPE_CHECKING: from package.first import First",
        "def late(): from package import first",
    ],
)
def test_an_import_cycle_is_recognized(source: str, tmp_path: Path) -> None:
    package = tmp_path / "package"
    package.mkdir()
    (package / "first.py").write_text("from package.second import Second")
    (package / "second.py").write_text(source)
    assert set(find_import_cycle(tmp_path, list(package.iterdir()))) == {"package.first", "package.second"}


def test_the_files_of_the_plugin_have_no_import_cycle() -> None:
    """import-linter looks for cycles between whole folders, and the plugin's folders may use each other."""
    assert find_import_cycle(PROJECT, files("requorum/plugin")) == []


def test_only_the_register_names_a_deployment_in_the_core() -> None:
    """import-linter does not see a module or a shell script that is loaded by its name."""
    deployment = re.compile(r"requorum\.(hosts|statefulset|k3s|api)\b|(hosts|statefulset|k3s)/.*\.sh$")
    naming = set()
    for path in files(*(f"requorum/{package}" for package in CORE)):
        for node in nodes(path):
            if isinstance(node, ast.Constant) and deployment.match(str(node.value)):
                naming.add(path)
    assert naming == {PROJECT / "requorum/plugin/deployments.py"}


def test_every_shell_script_that_is_named_exists() -> None:
    """A script may be loaded only in the middle of a recovery."""
    named = set()
    for path in files("requorum"):
        for node in nodes(path):
            if isinstance(node, ast.Constant) and re.fullmatch(r"\w+/[\w/]+\.sh", str(node.value)):
                named.add(node.value)
    assert "k3s/server.sh" in named
    assert [name for name in named if not (PROJECT / "requorum" / name).is_file()] == []


def test_no_module_of_hosts_loads_a_shell_script_from_a_higher_layer() -> None:
    """import-linter does not see these."""
    contract = (PROJECT / "pyproject.toml").read_text().partition('containers = ["requorum.hosts"]')[2]
    depths = {}
    for depth, layer in enumerate(re.findall(r'(?m)^ +"(.+)",$', contract.partition("\n]")[0])):
        for package in layer.split(" | "):
            depths[f"hosts/{package}"] = depth

    def find_layer(path: str) -> str:
        return next(layer for layer in depths if path.startswith((f"{layer}/", f"{layer}.py")))

    loads = set()
    for path in files("requorum/hosts"):
        for script in re.findall(r"""["'](hosts/[\w/]+\.sh)["']""", path.read_text("utf-8")):
            loads.add((find_layer(str(path.relative_to(PROJECT / "requorum"))), find_layer(script)))
    assert ("hosts/procedures", "hosts/changes") in loads
    assert [(user, owner) for user, owner in loads if user != owner and depths[owner] <= depths[user]] == []


def test_nothing_imports_from_a_module_of_tests() -> None:
    """A shared helper has a module of its own, so that a file of tests can be changed or removed by itself."""
    test_import = re.compile(r"(from|import) tests[\w.]*\.test_|from tests[\w.]* import (\([^)]*|.*)\btest_")
    assert [path for path in files("tests", "bench") if test_import.search(path.read_text("utf-8"))] == []


def test_every_package_says_what_belongs_there() -> None:
    for directory in {path.parent for path in files("requorum")}:
        assert ast.get_docstring(nodes(directory / "__init__.py")[0]), directory


KINDS = {kind.name: Path(inspect.getfile(type(kind))) for kind in list_kinds()}
DAEMONS = {kind.daemon: KINDS[kind.name] for kind in list_kinds() if kind.daemon}
KIND_QUESTION = re.compile(
    r"launcher\w*(\(.*\))?\.kind\b|kind_of\(.*\)\.name|isinstance\(kind_of|\$\{?etcd_launcher\W{0,2} ([!=]+|in)\s"
    rf"|launchers\.kinds(\.| import .*)({'|'.join(path.stem for path in KINDS.values())})\b"
)


@pytest.mark.parametrize(
    "source",
    [
        'launcher.kind == "unit"',
        "launcher_of(conf).kind in kinds",
        "kind_of(launcher).name",
        '[ "$etcd_launcher" = commands ]',
        "case $etcd_launcher in\n",
        "from requorum.hosts.launchers.kinds.unit import OwnUnit",
    ],
)
def test_a_question_about_the_launcher_is_recognized(source: str) -> None:
    assert KIND_QUESTION.search(source)


def test_only_its_own_file_asks_for_a_kind_of_launcher() -> None:
    paths = [*files("requorum", "runbook", "checks"), *(PROJECT / "requorum").rglob("*.sh")]
    asking = {path for path in paths if KIND_QUESTION.search(path.read_text("utf-8"))}
    assert asking - set(KINDS.values()) == {PROJECT / "requorum/hosts/launchers/kinds/registry.py"}


def read_logic(path: Path) -> str:
    """Return a script without its comments, or the names and strings of a module without its docstrings."""
    if path.suffix == ".sh":
        return re.sub(r"(?m)^\s*#.*", "", path.read_text("utf-8"))
    docstrings = {node.value for node in nodes(path) if isinstance(node, ast.Expr)}
    words = []
    for node in nodes(path):
        if isinstance(node, ast.Constant) and node not in docstrings:
            words.append(str(node.value))
        words += [str(getattr(node, field, "")) for field in ("id", "attr", "name")]
    return "\n".join(words)


def has_word(text: str, word: str) -> bool:
    """Return whether the text has this whole word. The parts of a name in snake case or camel case count as words."""
    separated = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text).lower()
    return bool(re.search(rf"(?<![a-z]){re.escape(word)}(?![a-z])", separated))


@pytest.mark.parametrize(
    ("text", "is_named"),
    [
        ("monit.service", True),
        ("is_monit_running", True),
        ("OwnMonitUnit", True),
        ("monitor", False),
        ("admonit", False),
    ],
)
def test_a_daemon_is_named_only_by_a_whole_word(text: str, is_named: bool) -> None:
    assert has_word(text, "monit") is is_named


@pytest.mark.parametrize("daemon", DAEMONS)
def test_only_its_own_file_names_the_daemon_of_a_launcher(daemon: str) -> None:
    paths = [*files("requorum", "runbook", "checks"), *(PROJECT / "requorum").rglob("*.sh")]
    naming = {path.with_suffix(".py") for path in paths if has_word(read_logic(path), daemon)}
    folder = PROJECT / "requorum/hosts/launchers"
    assert naming - {folder / "kinds/registry.py", folder / "facts/known_programs.py"} == {DAEMONS[daemon]}


DETECTION = {
    f"requorum/hosts/launchers/{name}.py"
    for name in ("facts/runtime", "facts/service", "containers/pod", "facts/discovery", "facts/resolve")
}
RUNTIME_IDENTITY = re.compile(
    r"(runtime\.kind|\.profile|unit\.pod|\bis_kubeadm\w*)$"
    r"|^(isinstance|type)\(.*(advisor|runtime|\b(UnitSource|ManifestSource|EnvFile)\b)"
)
IMPLEMENTATIONS = re.compile(r"requorum\.hosts\.runtimes\.(?!(base|registry|image_tools|static_pod(\.probe)?)$)")


def runtime_questions(source: str) -> list[str]:
    """Return the expressions and imports with which code could find out which runtime a host has."""
    found = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Compare):
            asks = re.search(
                r"advisor\.name|= '(service|container)'|'static-pod'|\b(KUBEADM|OPENSHIFT)$", ast.unparse(node)
            )
        elif isinstance(node, ast.ImportFrom):
            asks = IMPLEMENTATIONS.match(node.module or "")
        else:
            is_type_test = isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("isinstance", "type")
            is_relevant = is_type_test or isinstance(node, ast.Attribute | ast.Name)
            asks = is_relevant and RUNTIME_IDENTITY.search(ast.unparse(node))
        if asks:
            found.append(ast.unparse(node))
    return found


@pytest.mark.parametrize(
    "source",
    [
        "facts.unit.runtime.kind",
        "kind == 'static-pod'",
        "runtime.profile.manifest",
        "facts.unit.pod is None",
        "map(is_kubeadm, hosts)",
        "facts.advisor.name in names",
        "isinstance(facts.advisor, Pod)",
        "isinstance(source, ManifestSource)",
        "from requorum.hosts.runtimes.container import Container",
    ],
)
def test_a_question_about_the_runtime_is_recognized(source: str) -> None:
    assert runtime_questions(source)


def test_only_detection_and_the_runtimes_ask_which_runtime_a_host_has() -> None:
    """Other code asks `HostFacts.advisor` how the runtime behaves, so that a new runtime needs no change there."""
    found = {
        (name, question)
        for path in files("requorum", "runbook", "checks")
        if (name := str(path.relative_to(PROJECT))) not in DETECTION and not name.startswith("requorum/hosts/runtimes/")
        for question in runtime_questions(path.read_text(encoding="utf-8"))
    }
    assert sorted(found) == []


def test_only_launchers_and_runtimes_branch_on_the_runtime_in_the_shell() -> None:
    branch = re.compile(r"\$profile\b|\$kind\"? [!=]+ (service|container|static-pod)")
    paths = [*files("requorum"), *(PROJECT / "requorum").rglob("*.sh")]
    branching = {path.relative_to(PROJECT).parts[:3] for path in paths if branch.search(path.read_text("utf-8"))}
    assert branching == {("requorum", "hosts", "launchers"), ("requorum", "hosts", "runtimes")}


def test_every_imported_distribution_is_declared() -> None:
    def normalized(name: str) -> str:
        return name.lower().replace("_", "-")

    listed = re.search(r"^dependencies = \[(.*?)^\]", (PROJECT / "pyproject.toml").read_text(), re.M | re.S)
    declared = {normalized(name) for name in re.findall(r'^ +"([\w.-]+)', listed[1], re.M)}
    used = {name.partition(".")[0] for path in files("requorum") for name in imports(path)}
    distributions = packages_distributions()
    extras = re.findall(r'^(?:s3|age) = \["([\w.-]+)', (PROJECT / "pyproject.toml").read_text(), re.M)
    optional = {*extras, "botocore"}  # boto3 pins botocore, whose classes are part of its interface
    at_top_level = re.compile(rf"^(import|from) ({'|'.join(optional)})\b", re.M)
    assert [path for path in files("requorum") if at_top_level.search(path.read_text("utf-8"))] == []
    for module in used - optional - {"requorum", *sys.stdlib_module_names}:
        assert declared & {normalized(name) for name in distributions[module]}, module
