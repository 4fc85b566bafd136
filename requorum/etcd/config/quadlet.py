"""Work out the `podman run` command that Quadlet generates from a `.container` file; see podman-systemd.unit(5).

Each word stays traced to that file, because an edit of the generated unit would be lost at the next reload. Only the
options that affect etcd's settings, paths, names and ports are produced.
"""

import posixpath
import re
from collections.abc import Callable, Iterator, Sequence

from requorum.common.parsing import unit_file
from requorum.common.parsing.unit_file import Directive
from requorum.common.parsing.words import Word
from requorum.etcd.config.command import Files
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.traced import Traced, given, plain

DIRECTORIES = ("/run/containers/systemd", "/etc/containers/systemd", "/usr/share/containers/systemd")
"""Where Quadlet looks for root's files, highest priority first."""


def is_container_file(path: str) -> bool:
    return path.endswith(".container")


class Quadlet:
    """The [Container] section of a file and its drop-ins. `text_of` expands the specifiers in a word of a file."""

    def __init__(
        self, path: str, directives: Sequence[Directive], files: Files, text_of: Callable[[str, Word], Traced]
    ) -> None:
        self._path, self._directives, self._files, self._text_of = path, directives, files, text_of

    def command(self, default_name: str) -> list[Traced]:
        """Return the words of ExecStart=, before its variables are expanded. Raises ConfigError or UnitFileError."""
        options = [word for name, value in self._options(default_name) for word in (given(name), value)]
        if self._last(self._directives, "EnvironmentHost").lower() in ("1", "yes", "true", "on"):
            options.append(given("--env-host"))
        return [
            given("podman"),
            *self._words(self._all("GlobalArgs")),
            given("run"),
            *options,
            *self._words(self._all("PodmanArgs")),
            given(self._image()),
            *self._words(self._all("Exec")[-1:]),
        ]

    def anchor(self) -> Directive:
        """Return the directive next to which a new Environment= belongs. Call `command` first."""
        return (self._all("Environment") or self._all("Image"))[-1]

    def _options(self, default_name: str) -> Iterator[tuple[str, Traced]]:
        yield "--name", given(default_name)
        for key, option in (("ContainerName", "--name"), ("WorkingDir", "--workdir"), ("Entrypoint", "--entrypoint")):
            yield from ((option, value) for value in self._values(self._all(key)))
        # A name without a value takes its value from the service's environment, as in Podman 5.6 and later.
        yield from (("--env", word) for word in self._words(self._all("Environment")))
        yield from (("--env-file", self._absolute(word)) for word in self._words(self._all("EnvironmentFile")))
        yield from (("--secret", word) for word in self._words(self._all("Secret")))
        for word in self._words(self._all("Mount")):
            yield "--mount", given(re.sub(r"\b(source=|src=)([^,]+)", lambda m: m[1] + self._source(m[2]), plain(word)))
        pod = self._last(self._directives, "Pod")
        for section, directives in (("Container", self._directives), ("Pod", self._load(pod) if pod else ())):
            for key, option in (("Network", "--network"), ("PublishPort", "--publish"), ("AddHost", "--add-host")):
                yield from ((option, value) for value in self._values(unit_file.effective(directives, key, section)))
            for value in self._values(unit_file.effective(directives, "Volume", section)):
                source, colon, rest = plain(value).partition(":")
                yield "--volume", given(self._source(source) + colon + rest)

    def _image(self) -> str:
        image = self._last(self._directives, "Image")
        if not image:
            raise ConfigError(f"{self._path} has no Image=.")
        if not image.endswith((".image", ".build")):
            return image
        directives, section = self._load(image), image.rpartition(".")[2].title()
        return self._last(directives, "ImageTag", section) or self._last(directives, "Image", section)

    def _source(self, source: str) -> str:
        """Return the host path or the name of the volume that is mounted."""
        if source.startswith("."):
            return plain(self._absolute(given(source)))
        if source.startswith("/") or not source.endswith(".volume"):
            return source
        directives = self._load(source)
        name, device, options, driver = (
            self._last(directives, key, "Volume") for key in ("VolumeName", "Device", "Options", "Driver")
        )
        if device and {"bind", "rbind"} & set(options.split(",")):
            return device
        if device or driver not in ("", "local"):
            raise ConfigError(
                f"{self._path}: Podman mounts {source} only while the container runs, so Requorum cannot read it while "
                "etcd is stopped. Mount it on the host, and give that directory in Volume=."
            )
        return name or f"systemd-{source.removesuffix('.volume')}"

    def _load(self, name: str) -> list[Directive]:
        """Return the directives of another of Quadlet's files, and of its drop-ins."""
        known = self._files.texts
        path = next((path for path in known if path.endswith(f"/{name}")), plain(self._absolute(given(name))))
        drop_ins = sorted((p for p in known if posixpath.dirname(p).endswith(f"/{name}.d")), key=posixpath.basename)
        return [
            directive for p in (path, *drop_ins) for directive in unit_file.directives(self._files.load(p, ()) or "", p)
        ]

    def _absolute(self, path: Traced) -> Traced:
        return path if plain(path).startswith("/") else (*given(f"{posixpath.dirname(self._path)}/"), *path)

    def _all(self, key: str) -> tuple[Directive, ...]:
        return unit_file.effective(self._directives, key, "Container")

    def _last(self, directives: Sequence[Directive], key: str, section: str = "Container") -> str:
        return "".join(map(plain, self._values(unit_file.effective(directives, key, section)[-1:])))

    def _values(self, directives: Sequence[Directive]) -> list[Traced]:
        texts = (self._text_of(directive.path, directive) for directive in directives)
        return [text[1:-1] if re.fullmatch(r'".*"', plain(text)) else text for text in texts]

    def _words(self, directives: Sequence[Directive]) -> list[Traced]:
        return [self._text_of(directive.path, word) for directive in directives for word in unit_file.words(directive)]
