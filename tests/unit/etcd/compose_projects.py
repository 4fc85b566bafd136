"""Compose projects, each with the edit that it must get. A rehearsal gives the same ones to the real Compose."""

from dataclasses import dataclass, field

from requorum.etcd.config.compose.project import Project

OLD, NEW = "a=http://a:2380", "a=http://a:2380,b=http://b:2380"
KEY, FLAG = "ETCD_INITIAL_CLUSTER", "--initial-cluster"
OVERRIDE = "compose.override.yaml"


def service(*lines: str, head: str = "", app: str = "") -> str:
    """Return a Compose file with these lines in etcd's service, and possibly a second service."""
    own = "".join(
        f"    {line}\n" for line in ("image: etcd:3", "network_mode: host", "volumes: [./data:/default.etcd]", *lines)
    )
    other = f"  app:\n    image: app\n    {app}\n" if app else ""
    return f"# première ligne\n{head}services:\n  etcd:\n{own}{other}"


@dataclass(frozen=True)
class Sample:
    """Setting `initial-cluster` to NEW must replace the first `old` in the file `edited` by `new`, and nothing else."""

    main: str
    others: dict[str, str] = field(default_factory=dict)
    edited: str = "compose.yaml"
    old: str = OLD
    new: str = NEW

    def texts(self, directory: str) -> dict[str, str]:
        return {f"{directory}/{name}": text for name, text in {"compose.yaml": self.main, **self.others}.items()}

    def project(self, directory: str) -> Project:
        names = ("compose.yaml", *self.others.keys() & {OVERRIDE})
        return Project("kv", "etcd", directory, tuple(f"{directory}/{name}" for name in names))


def _added(main: str, after: str, text: str, others: dict[str, str] | None = None) -> Sample:
    return Sample(main, others or {}, old=after, new=after + text)


_ANCHOR = f"x-env: &env\n  {KEY}: {OLD}\n"
_FILE = {"etcd.env": f"# members\n{KEY}={OLD} # all\n"}
_BASE = f"services:\n  etcd:\n    image: etcd:3\n    environment: [{KEY}={OLD}]\n"
_MEMBERS = {".env": f'export M="{OLD}"\n'}
SAMPLES = {
    "list": Sample(service("command:", "- etcd", f"- {FLAG}={OLD}  # members")),
    "split flag": Sample(service(f"command: [etcd, '{FLAG}', '{OLD}']")),
    "flow list": Sample(service(f"command: [etcd, {FLAG}={OLD}]"), old=f"{FLAG}={OLD}", new=f'"{FLAG}={NEW}"'),
    "folded": Sample(service("command: >-  # flags", "  etcd", "", f"  {FLAG} '{OLD}'", "  --debug")),
    "escaped": Sample(service('command: "etcd \\', f'  {FLAG} \\"{OLD}\\""')),
    "entrypoint": Sample(service("entrypoint: etcd", f"command: {FLAG}={OLD}")),
    "shell": Sample(service(f"command: sh -c 'exec etcd {FLAG} $$M'", f"environment: {{M: '{OLD}'}}")),
    "crlf": Sample(service("environment:", "  ETCD_DEBUG: True", f"  {KEY}: {OLD}").replace("\n", "\r\n")),
    "default": Sample(service("environment:", f"- {KEY}=${{M:-${{N-{OLD}}}}}")),
    "dotenv": Sample(service("environment:", f"  {KEY}: ${{M:?members}}"), _MEMBERS, ".env"),
    "inherited": Sample(service(f"environment: [{KEY}]"), {".env": f"{KEY}='{OLD}'"}, ".env"),
    "shared variable": Sample(service("environment:", f"  {KEY}: $M", app="command: $M"), _MEMBERS, old="$M"),
    "assembled": Sample(
        service(f"command: etcd {FLAG} $A=http://$A:2380"), {".env": "B=a\nA=${B}\n"}, old="$A=http://$A:2380"
    ),
    "env_file": Sample(service("env_file: [etcd.env, {path: no.env, required: false}]"), _FILE, "etcd.env"),
    "shared env_file": _added(
        service("env_file: etcd.env", app="env_file: etcd.env"),
        "  etcd:\n",
        f'    environment: {{{KEY}: "{NEW}"}}\n',
        _FILE,
    ),
    "anchor": Sample(service("environment: *env", head=_ANCHOR)),
    "shared anchor": Sample(
        service("environment: *env", head=_ANCHOR, app="environment: *env"),
        old="*env",
        new=f'{{<<: *env, {KEY}: "{NEW}"}}',
    ),
    "shared merge": _added(
        service("environment:", "  <<: *env", head=_ANCHOR, app="environment: *env"),
        "environment:\n",
        f'      {KEY}: "{NEW}"\n',
    ),
    "shared item": Sample(
        service("command:", "- etcd", "- *m", head=f"x-m: &m {FLAG}={OLD}\n", app="command: [*m]"),
        old="*m",
        new=f'"{FLAG}={NEW}"',
    ),
    "override": Sample(
        service(f"environment: [{KEY}=x=http://x:1, ETCD_DEBUG=true]", "command: etcd --metrics=basic"),
        {OVERRIDE: f"services:\n  etcd:\n    command: !reset null\n    environment:\n      {KEY}: {OLD}\n"},
        OVERRIDE,
    ),
    "extends": Sample(
        service("extends: {file: base.yaml, service: etcd}"),
        {"base.yaml": _BASE},
        "base.yaml",
        f"{KEY}={OLD}",
        f'"{KEY}={NEW}"',
    ),
    "include": Sample("include: [kv.yaml]\n", {"kv.yaml": service(f"command: etcd {FLAG} {OLD}")}, "kv.yaml"),
    "config file": Sample(
        service("command: etcd --config-file /c", "configs: [c]", head="configs: {c: {file: ./c.yml}}\n"),
        {"c.yml": f"initial-cluster: {OLD}\n"},
        "c.yml",
    ),
    "new item": _added(
        service("command:", "  - etcd", "  - --metrics", "  - basic # few"), "# few\n", f"      - {FLAG}={NEW}\n"
    ),
    "new line": _added(service("command: >", "  etcd", "  --metrics basic"), "  etcd\n", f"      {FLAG} {NEW}\n"),
    "new variable": _added(service("environment:", "  ETCD_DEBUG: 'true'"), "'true'\n", f'      {KEY}: "{NEW}"\n'),
}
