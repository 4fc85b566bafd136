"""Move a member's files aside, and back. Nothing is deleted or overwritten.

Invariant: other programs' files stay in the data directory. A launcher may delete the data if it misses its own file.
"""

from dataclasses import dataclass, field, replace

from requorum.common.parsing.backup_names import BACKUP_PREFIX
from requorum.common.shell import assign, call, sh, shell_script
from requorum.hosts.changes.base import BACKUP_GLOB, HAS_LABELS, LABELLED, ScriptChange
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import NEEDED
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.remote.sync import SET_SYNC_PROGRAM

MOVE_FUNCTIONS = (
    NEEDED
    + shell_script("hosts/changes/data_dir.sh")
    + HAS_LABELS
    + SET_SYNC_PROGRAM
    + assign(data_backup_glob=BACKUP_GLOB)
)
"""Shell functions for the changes that move data. Each move aside is a numbered pass, as data_dir.sh explains."""


def _define_movable(names: tuple[str, ...]) -> str:
    """Return the shell function `movable`, which is `contents` for only these names, or for all if there are none."""
    tests = " -o ".join(sh(t"-name {name}") for name in names) or "-true"
    return f'{MOVE_FUNCTIONS}movable() {{ contents "$1" \\( {tests} \\) "${{@:2}}"; }}\n'


def list_movable(directory: str, names: tuple[str, ...] = ()) -> str:
    """Return a command that prints what `MoveAside` would move."""
    return sh(t"{_define_movable(names):raw}[ ! -d {directory} ] || movable {directory} || exit\n")


@dataclass(frozen=True)
class CreateDataDir(ScriptChange):
    """Create a missing data directory for etcd's user, who may not be allowed to do that."""

    path: str
    owner: str

    def describe(self) -> str:
        return sh(t"install -d -m 0700 -o {self.owner} {self.path}")

    def test(self) -> str:
        return sh(t"[ -d {self.path} ]")

    def act(self) -> str:
        # The directory gets its name last, so that a kill cannot leave it with the wrong owner.
        return sh(t"""path={self.path} owner={self.owner}
[ ! -L "$path" ] || {{ echo "$path is a symlink to a directory that does not exist" >&2; return 1; }}
group=$(id -g "$owner" 2>/dev/null || echo 0) && install -d -m 0700 -o "$owner" -g "$group" "$path.requorum.new" &&
  mv -T "$path.requorum.new" "$path" || return 1
if {LABELLED:raw}; then restorecon "$path"; fi
sync "$(dirname "$path")\"""")

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(facts, machine=replace(facts.machine, data_exists=True))


@dataclass(frozen=True)
class GiveDirectory(ScriptChange):
    """Make etcd's user the owner of a directory, such as the root of a new disk. A missing directory is created."""

    path: str
    owner: str
    """A name or a user ID."""
    mode: str = "u=rwx,go="

    def describe(self) -> str:
        return sh(t"chown {self.owner} {self.path} && chmod {self.mode:raw} {self.path}")

    def test(self) -> str:
        return sh(t'[ -n "$(find -H {self.path} -maxdepth 0 -user {self.owner} -perm -u=rwx 2>/dev/null)" ]')

    def act(self) -> str:
        # The owner comes last, so that a change that was killed does not count as applied.
        return sh(t"""path={self.path}
mkdir -p "$path" && chmod {self.mode:raw} "$path" || return 1
if {LABELLED:raw} && [[ $(stat -L -c %C "$path") =~ :(unlabeled|file)_t ]]; then restorecon -R "$path/"; fi
chown -- {self.owner} "$path" && sync "$path\"""")

    def after(self, facts: HostFacts) -> HostFacts:
        provisions = facts.machine.provisions
        still_denied = tuple(denial for denial in provisions.denied if denial.path != self.path)
        provisions = replace(provisions, denied=still_denied)
        return replace(facts, machine=replace(facts.machine, provisions=provisions))


@dataclass(frozen=True)
class MoveAside(ScriptChange):
    """Move a member's files into a subdirectory of its data directory. Backups and `lost+found` always stay.

    Each pass gets its own directory (1, 2, …), because a failed start of a new member may have created files again.
    A system directory is refused, whatever the survey found.
    """

    data_dir: str
    """The data directory, or a separate WAL directory, which may be on another file system than `to`."""
    to: str
    needed: bool = True
    """Fail if `data_dir` does not exist."""
    names: tuple[str, ...] = field(default=(), repr=False)
    """The entries to move. Without any, all are moved, as is right for a WAL directory."""
    can_share_command = True
    not_planned = ("needed",)

    def describe(self) -> str:
        if self.names:
            return sh(t"mv {self.data_dir}/member {self.to}/    (only etcd's own files)")
        return sh(t"mv {self.data_dir}/* {self.to}/    (all but {BACKUP_GLOB:raw}, lost+found)")

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"only_etcd_files": bool(self.names)}

    def test(self) -> str:
        emptied = sh(t'left=$(movable {self.data_dir}) && [ -z "$left" ] && ! passes {self.to} | grep -q part')
        if not self.needed:
            emptied = sh(t"[ ! -e {self.data_dir} ] || {{ {emptied:raw}; }}")
        return _define_movable(self.names) + emptied

    def act(self) -> str:
        return shell_script("hosts/changes/move_aside.sh") + call("move_data_aside", self.data_dir, self.to)

    def after(self, facts: HostFacts) -> HostFacts:
        entries = facts.machine.data_entries
        if self.needed:
            entries = tuple(entry for entry in entries if self.names and entry not in self.names)
        machine = replace(facts.machine, data_entries=entries, data_has_wal=False, data_used=0, dangling_link="")
        return replace(facts, machine=machine, data=None)


@dataclass(frozen=True)
class MoveBack(ScriptChange):
    """Undo `MoveAside` by restoring its first pass, which is the original data. Fails while etcd is running.

    A pass of release 0.6.0 or earlier also has other programs' files. If one has been created again, the new file stays,
    and the old one goes to `after_it`.
    """

    data_dir: str
    aside: str
    after_it: str
    """The directory that receives the current contents and any later passes, which failed joins have left."""
    names: tuple[str, ...] = field(default=(), repr=False)
    """See `MoveAside.names`."""

    def describe(self) -> str:
        moved = "member" if self.names else "*"
        clear = sh(t"mv {self.data_dir}/{moved:raw} {self.after_it}/    (if it is not empty)")
        return sh(t"{clear:raw}\nmv {self.aside}/<the first pass>/* {self.data_dir}/")

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"only_etcd_files": bool(self.names)}

    def test(self) -> str:
        return sh(t'{_define_movable(self.names):raw}[ -z "$(passes {self.aside})" ]')

    def act(self) -> str:
        functions = IS_RUNNING + shell_script("hosts/changes/move_back.sh")
        return functions + call("move_data_back", self.data_dir, self.aside, self.after_it, BACKUP_PREFIX)
