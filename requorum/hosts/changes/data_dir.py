"""Move a member's files aside, and back. Nothing is deleted or overwritten.

Invariant: other programs' files stay in the data directory. A launcher may delete the data if it misses its own file.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from requorum.common.parsing.backup_names import BACKUP_PREFIX
from requorum.hosts.changes.base import BACKUP_GLOB, LABELLED, ScriptChange, quote
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.facts.shell import NEEDED
from requorum.remote.sync import SYNC_PROGRAM

MOVE_FUNCTIONS = f"""{NEEDED}
passes() {{ ls "$1" 2>/dev/null | grep -xE '[0-9]+(\\.part)?' | sort -n; }}  # list the passes in a directory, in order
next_pass() {{ local last; last=$(passes "$1" | tail -n 1); echo $((${{last%.part}} + 1)); }}
contents() {{
  find -H "$1" -mindepth 1 -maxdepth 1 ! -name '{BACKUP_GLOB}' ! -name lost+found ! -name "${{etcd_fence##*/}}" "${{@:2}}"
}}
is_movable() {{  # fail if a directory is or contains a system directory
  local needed
  needed=$(needed_in "$1")
  [ -z "$needed" ] || {{ echo "$1 is or contains a system directory:" $needed >&2; return 1; }}
}}
mkdir_like() {{  # create missing directories with the owner, mode and label of $1
  local like=$1 directory
  for directory in "${{@:2}}"; do
    [ ! -d "$directory" ] || continue
    mkdir "$directory" && chown --reference="$like" "$directory" && chmod --reference="$like" "$directory" || return 1
    {LABELLED} && chcon --reference="$like" "$directory"
  done
  true
}}
move_into() {{  # move each NUL-terminated path on stdin into $1, completely or not at all
  local entry to other new=$1/requorum.tmp
  while IFS= read -r -d '' entry; do
    to=$1/${{entry##*/}}
    if [ ! -L "$entry" ] && [[ -f $entry || -d $entry ]] &&
      [ "$(stat -L -c %d "${{entry%/*}}")" != "$(stat -L -c %d "$1")" ]; then
      # Across file systems: copy, rename the complete copy, then delete the source. A kill may come in between.
      if [ ! -e "$to" ]; then
        rm -rf "$new" && cp -a -T "$entry" "$new" &&
          find "$new" \\( -type f -o -type d \\) -exec {SYNC_PROGRAM} {{}} + || return 1
        mv -nT "$new" "$to" || return 1
      fi
      # A directory may be partly deleted already. Whatever is left of it must be in the copy.
      other=$(cd "${{entry%/*}}" && find "./${{entry##*/}}" -type f ! -exec cmp -s {{}} "$1/{{}}" \\; -print -quit) &&
        [ -z "$other" ] || {{ echo "$to already exists" >&2; return 1; }}
      sync "$1" && rm -rf "$entry" || return 1
    else
      [ ! -e "$to" ] && [ ! -L "$to" ] || {{ echo "$to already exists" >&2; return 1; }}
      mv -nT "$entry" "$to" || return 1
    fi
  done
}}
"""
"""Shell functions for the changes that move data.

Each move aside is a pass, with a numbered directory N. It is named N.part while some of its contents are in their original
location. So an interrupted move is resumed, in either direction, and is never mistaken for a complete one.
"""


def _define_movable(names: tuple[str, ...]) -> str:
    """Return the shell function `movable`, which is `contents` for only these names, or for all if there are none."""
    tests = " -o ".join(f"-name {quote(name)}" for name in names) or "-true"
    return f'{MOVE_FUNCTIONS}movable() {{ contents "$1" \\( {tests} \\) "${{@:2}}"; }}\n'


def list_movable(directory: str, names: tuple[str, ...] = ()) -> str:
    """Return a command that prints what `MoveAside` would move."""
    return f"{_define_movable(names)}[ ! -d {quote(directory)} ] || movable {quote(directory)} || exit\n"


@dataclass(frozen=True)
class CreateDataDir(ScriptChange):
    """Create a missing data directory for etcd's user, who may not be allowed to do that."""

    path: str
    owner: str

    def describe(self) -> str:
        return f"install -d -m 0700 -o {quote(self.owner)} {quote(self.path)}"

    def test(self) -> str:
        return f"[ -d {quote(self.path)} ]"

    def act(self) -> str:
        # The directory gets its name last, so that a kill cannot leave it with the wrong owner.
        return f"""path={quote(self.path)} owner={quote(self.owner)}
[ ! -L "$path" ] || {{ echo "$path is a symlink to a directory that does not exist" >&2; return 1; }}
group=$(id -g "$owner" 2>/dev/null || echo 0) && install -d -m 0700 -o "$owner" -g "$group" "$path.requorum.new" &&
  mv -T "$path.requorum.new" "$path" || return 1
if {LABELLED}; then restorecon "$path"; fi
sync "$(dirname "$path")\""""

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
        return f"chown {quote(self.owner)} {quote(self.path)} && chmod {self.mode} {quote(self.path)}"

    def test(self) -> str:
        return f'[ -n "$(find -H {quote(self.path)} -maxdepth 0 -user {quote(self.owner)} -perm -u=rwx 2>/dev/null)" ]'

    def act(self) -> str:
        # The owner comes last, so that a change that was killed does not count as applied.
        return f"""path={quote(self.path)}
mkdir -p "$path" && chmod {self.mode} "$path" || return 1
if {LABELLED} && [[ $(stat -L -c %C "$path") =~ :(unlabeled|file)_t ]]; then restorecon -R "$path/"; fi
chown -- {quote(self.owner)} "$path" && sync "$path\""""

    def after(self, facts: HostFacts) -> HostFacts:
        found = facts.machine.provisions
        found = replace(found, denied=tuple(one for one in found.denied if one.path != self.path))
        return replace(facts, machine=replace(facts.machine, provisions=found))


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

    def describe(self) -> str:
        if self.names:
            return f"mv {quote(self.data_dir)}/member {quote(self.to)}/    (only etcd's own files)"
        return f"mv {quote(self.data_dir)}/* {quote(self.to)}/    (all but {BACKUP_GLOB}, lost+found)"

    def test(self) -> str:
        data_dir, to = quote(self.data_dir), quote(self.to)
        emptied = f'left=$(movable {data_dir}) && [ -z "$left" ] && ! passes {to} | grep -q part'
        return _define_movable(self.names) + (emptied if self.needed else f"[ ! -e {data_dir} ] || {{ {emptied}; }}")

    def act(self) -> str:
        data_dir, to = quote(self.data_dir), quote(self.to)
        return f"""[ -d {data_dir} ] || {{ echo {data_dir}" does not exist" >&2; return 1; }}
is_movable {data_dir} || return 1
part=$(passes {to} | grep -m 1 part) || part=$(next_pass {to}).part
mkdir_like {data_dir} "$(dirname {to})" {to} {to}/"$part" || return 1
movable {data_dir} -print0 | rq_watch_size "Move the data aside" 0 {to}/"$part" move_into {to}/"$part" || return 1
for part in $(passes {to} | grep part); do mv -nT {to}/"$part" {to}/"${{part%.part}}" || return 1; done
sync {data_dir}"""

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
        clear = f"mv {quote(self.data_dir)}/{moved} {quote(self.after_it)}/    (if it is not empty)"
        return f"{clear}\nmv {quote(self.aside)}/<the first pass>/* {quote(self.data_dir)}/"

    def test(self) -> str:
        return f'{_define_movable(self.names)}[ -z "$(passes {quote(self.aside)})" ]'

    def act(self) -> str:
        data_dir, aside, after = quote(self.data_dir), quote(self.aside), quote(self.after_it)
        return f"""{IS_RUNNING}
! etcd_lives || {{ echo "etcd is running, so its data was not moved" >&2; return 1; }}
first=$(passes {aside} | head -n 1)
for later in $(passes {aside} | tail -n +2); do  # later passes go first, so that the first pass stays recognizable
  mkdir_like {aside}/"$first" "$(dirname {after})" {after} || return 1
  mv -nT {aside}/"$later" {after}/"$(next_pass {after})" || return 1
done
if [[ $first != *.part ]]; then
  if [ -d {data_dir} ] && [ -n "$(movable {data_dir})" ]; then
    is_movable {data_dir} || return 1
    pass={after}/$(next_pass {after})
    mkdir_like {aside}/"$first" "$(dirname {after})" {after} "$pass" || return 1
    movable {data_dir} -print0 | rq_watch_size "Move the data aside" 0 "$pass" move_into "$pass" || return 1
  fi
  mv -nT {aside}/"$first" {aside}/"$first.part" && first=$first.part || return 1
fi
mkdir_like {aside}/"$first" {data_dir} || return 1
while IFS= read -r -d '' name; do
  [ -e {data_dir}/"$name" ] || [ -L {data_dir}/"$name" ] || continue
  [ -z "$(movable {aside}/"$first" -name "$name")" ] || continue
  pass={after}/$(next_pass {after})
  mkdir_like {aside}/"$first" "$(dirname {after})" {after} "$pass" && mv -nT {aside}/"$first/$name" "$pass/$name" || return 1
done < <(contents {aside}/"$first" ! -name requorum.tmp -printf '%f\\0')
find {aside}/"$first" -mindepth 1 -maxdepth 1 ! -name requorum.tmp -print0 |
  rq_watch_size "Move the data back" 0 {data_dir} move_into {data_dir} || return 1
sync {data_dir}
rm -rf {aside}/"$first"/requorum.tmp
rmdir {aside}/"$first" || return 1
for directory in {aside} "$(dirname {aside})"; do
  [[ $directory != */{BACKUP_PREFIX}* ]] || rmdir "$directory" 2>/dev/null
done
true  # the directories may contain other files of this recovery"""
