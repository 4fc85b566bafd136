"""Build Requorum from this checkout and install it into new virtual environments."""

import os
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import venv
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[1]


def environment(**extra: str) -> dict[str, str]:
    """Return an environment in which neither the checkout nor the outer pytest is visible."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST_", "GIT_"))}
    return kept | {"NO_COLOR": "1"} | extra


def _call(*words: str | Path, directory: Path) -> str:
    done = subprocess.run(words, cwd=directory, env=environment(), capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def build_wheel(directory: Path) -> Path:
    """Build the sdist and then the wheel from it, as a release would. Return the wheel."""
    build = (sys.executable, "-m", "hatchling", "build", "--directory", directory, "--target")
    _call(*build, "sdist", directory=PROJECT)
    [sdist] = directory.glob("*.tar.gz")
    with tarfile.open(sdist) as archive:
        top = archive.getnames()[0].partition("/")[0]
    _call("tar", "-xzf", sdist, directory=directory)
    _call(*build, "wheel", directory=directory / top)
    [wheel] = directory.glob("*.whl")
    return wheel


def git_url(directory: Path) -> str:
    """Commit the working tree to a new repository, and return its URL for pip."""
    for name in _call("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", directory=PROJECT).split(
        "\0"
    ):
        if name and (PROJECT / name).exists() and not name.startswith("tests/"):
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(PROJECT / name, directory / name, follow_symlinks=False)
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false")
    for arguments in (("init",), ("add", "."), ("commit", "-m", "Copy the working tree")):
        _call(*git, *arguments, directory=directory)
    return f"git+{directory.as_uri()}"


def with_dependencies(directory: Path, wheel: Path) -> Path:
    """Create a virtual environment with the wheel and only the dependencies that it declares, from the package index."""
    venv.create(directory, symlinks=True)
    _pip(directory, str(wheel))
    return directory


def with_borrowed_dependencies(directory: Path, *source: str) -> Path:
    """Create a virtual environment with Requorum alone. It imports the dependencies from the tests' own environment."""
    venv.create(directory, symlinks=True)
    (site_packages(directory) / "0-borrowed.pth").write_text(sysconfig.get_path("purelib") + "\n")
    _pip(directory, "--no-index", "--no-deps", "--no-build-isolation", "--ignore-installed", *source)
    return directory


def site_packages(directory: Path) -> Path:
    """Return where a virtual environment's packages are."""
    [found] = directory.glob("lib/python*/site-packages")
    return found


def _pip(directory: Path, *arguments: str) -> None:
    _call(sys.executable, "-m", "pip", "--python", directory / "bin/python", "install", *arguments, directory=directory)
