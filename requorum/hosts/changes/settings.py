"""Edit a file that contains etcd's settings, and make systemd read it."""

from dataclasses import dataclass, replace

from requorum.common.parsing.file_secrets import redact_file
from requorum.common.shell import sh
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.files import WriteFile
from requorum.hosts.facts.client_host import Facts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts import config_files


@dataclass(frozen=True)
class EditSettings(WriteFile):
    """Edit an environment file, a unit, a script, a YAML file or a manifest. If `before` is None, create the file."""

    def _redact(self, text: str) -> str:
        return redact_file(self.path, text)

    def _target(self) -> str:
        return config_files.location(self.path)

    def _beside(self) -> str:
        return config_files.beside(self.path)

    def act(self) -> str:
        if self.before is not None:
            return super().act()
        path = self.path
        return sh(t"""[ ! -e {path} ] || {{ echo {path}" was created outside Requorum after the survey" >&2; return 1; }}
umask 022  # for a new drop-in directory
{super().act():raw}""")

    def after(self, facts: Facts) -> Facts:
        if not isinstance(facts, HostFacts):
            return facts
        facts = replace(facts, conf=facts.conf.source.parse({**facts.conf.texts, self.path: self.content}))
        return facts.advisor.after_edit(facts, self.content)


@dataclass(frozen=True)
class ReloadSettings(ScriptChange):
    """Reload systemd, so that etcd's next start uses the edited unit. This restarts nothing.

    It reloads every time, because systemd cannot tell whether that is needed. NeedDaemonReload misses a restored file,
    whose modification time is older, and a drop-in in a new directory.
    """

    unit: str

    def describe(self) -> str:
        return "systemctl daemon-reload"

    def test(self) -> str:
        return sh(t"""[ -n "$reloaded" ] || return 1
case $(systemctl show {self.unit} -p LoadState) in LoadState=loaded|LoadState=masked) ;; *) return 1;; esac""")

    def act(self) -> str:
        return sh(t"""systemctl daemon-reload || return 1
reloaded=yes
holds || {{ systemctl show {self.unit} -p LoadState -p LoadError >&2; return 1; }}""")


@dataclass(frozen=True)
class UnsetManagerVariable(ScriptChange):
    """Remove a variable that systemd passes to every unit."""

    variable: str

    def describe(self) -> str:
        return sh(t"systemctl unset-environment {self.variable}")

    def test(self) -> str:
        return sh(t'shown=$(systemctl show-environment) && ! grep -q {f"^{self.variable}="} <<< "$shown"')

    def act(self) -> str:
        return self.describe()
