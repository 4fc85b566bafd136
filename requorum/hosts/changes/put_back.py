"""Copy a member's database and WAL into its configured directories. Whatever is there is moved aside and kept."""

from __future__ import annotations

from abc import abstractmethod
from dataclasses import dataclass

from requorum.hosts.changes.base import LABELLED, ScriptChange, quote
from requorum.hosts.changes.data_dir import MOVE_FUNCTIONS
from requorum.hosts.facts.machine.process import IS_RUNNING

_INSTALL = f"""
copy() {{  # copy the files $2... into the staged directory $1
  [ $# = 1 ] || rq_watch_size "Copy the data" 0 "$new" cp -pL --reflink=auto -t "$new/$1" -- "${{@:2}}"
}}
stage() {{  # create the missing directories with the owner of the file $1, and call `fill`
  local directory
  is_movable "$snap" && is_movable "$wal" && rm -rf "$new" || return 1
  for directory in "$data" "$data/member" "$snap" "$wal" "$aside" "$aside"/{{snap,wal}} "$new" "$new"/{{snap,wal}}; do
    [ -d "$directory" ] || {{ mkdir -p -m 700 "$directory" && chown --reference="$1" "$directory"; }} || return 1
  done
  fill && sync "$new"/*/* || {{ rm -rf "$new"; return 1; }}
}}
exchange() {{  # The WAL leaves first and arrives last, newest segment first, so that a part never looks like older data.
  contents "$wal" -print0 | sort -z | move_into "$aside/wal" && contents "$snap" -print0 | move_into "$aside/snap" &&
    contents "$new/snap" -print0 | move_into "$snap" && contents "$new/wal" -print0 | sort -rz | move_into "$wal" ||
    return 1
  if {LABELLED}; then chcon -R --reference="$data" "$snap/" "$wal/"; fi
  sync "$snap" "$wal" "$data/member" "$data" && rmdir "$new"/{{snap,wal}} "$new"
}}
"""


@dataclass(frozen=True)
class _PutBack(ScriptChange):
    data_dir: str
    wal_dir: str
    aside: str
    """A new directory in the data directory. It stages the copy, and receives the files that the copy replaces."""

    @property
    def seconds(self) -> float:
        return 120

    def test(self) -> str:
        return f"[ -f {quote(self.aside)}/complete ]"

    def act(self) -> str:
        return f"""data={quote(self.data_dir)} wal={quote(self.wal_dir)} aside={quote(self.aside)}
snap=$data/member/snap new=$aside/new
{MOVE_FUNCTIONS}{_INSTALL}
{self._put_back()} && touch "$aside/complete" && chown --reference="$aside" "$aside/complete\""""

    @abstractmethod
    def _put_back(self) -> str:
        """Return shell code that defines `fill`, and calls `stage` and `exchange`."""


@dataclass(frozen=True)
class PutBackCopy(_PutBack):
    """Put back the data in another directory, which stays as it is. Fails while etcd is running."""

    source: str
    """The directory that contains `snap` and `wal`."""

    def describe(self) -> str:
        source, snap = quote(self.source), quote(f"{self.data_dir}/member/snap")
        return f"cp -p {source}/snap/* {snap}/ && cp -p {source}/wal/*.wal {quote(self.wal_dir)}/"

    def _put_back(self) -> str:
        return f"""{IS_RUNNING}
source={quote(self.source)}
is_stopped() {{ ! etcd_lives || {{ echo "etcd is running, so its data was not replaced" >&2; return 1; }}; }}
fill() ( shopt -s nullglob; copy snap "$source"/snap/{{d[b],*.snap,*.snap.db}} && copy wal "$source"/wal/*.wal && is_stopped )
owned=$source/snap/db
[ -e "$owned" ] || owned=$source/wal  # A damaged copy may have lost its database.
stage "$owned" && exchange"""


@dataclass(frozen=True)
class PutBackOpenFiles(_PutBack):
    """Freeze etcd, put back the files that it has open, and kill it. After a failure, it continues to run.

    The files of a frozen process are as after a power loss, which etcd survives. It must never continue once they are in
    place, not even for a clean stop, because it would acknowledge writes that the copy lacks.
    """

    pid: int
    started: int
    """The start time of the process in clock ticks. It guards against a reused process ID."""

    def describe(self) -> str:
        copy = f"cp /proc/{self.pid}/fd/<database and WAL> {quote(self.data_dir)}/member/"
        return f"kill -STOP {self.pid} && {copy} && kill -KILL {self.pid}"

    def _put_back(self) -> str:
        return rf"""pid={self.pid}
is_alive() {{
  local stat
  {{ read -r stat < /proc/$pid/stat; }} 2>/dev/null && set -- ${{stat##*) }} && [[ $1 != Z && ${{20}} == {self.started} ]]
}}
is_alive || {{ echo "etcd (process $pid) has exited, so its open files cannot be saved" >&2; return 1; }}
trap '! is_alive || kill -CONT $pid' EXIT
kill -STOP $pid || return 1
while grep -qs '^State:.[RSD]' /proc/$pid/task/*/status; do sleep 0.02; done
local -A held=()
origin=
while read -r fd path; do  # This shell opens the files too, so that they outlive a kill by a liveness probe.
  name=${{path%' (deleted)'}}; name=${{name##*/}}
  [[ -z ${{held[$name]}} || ${{held[$name]}} -ef /proc/$pid/fd/$fd ]] ||
    {{ echo "etcd has two files named $name open" >&2; return 1; }}
  exec {{own}}< /proc/$pid/fd/$fd && held[$name]=/proc/$$/fd/$own || return 1
  # etcd does not keep its Raft snapshots open. They count only if they are next to a file that it uses.
  [[ ! $path -ef ${{held[$name]}} || ! -d ${{path%/*/*}}/snap ]] || origin=${{path%/*/*}}/snap
  [[ ! $snap/$name -ef ${{held[$name]}} && ! $wal/$name -ef ${{held[$name]}} ]] || origin=${{origin:-$snap}}
done < <(find /proc/$pid/fd -type l -printf '%f %l\n' | grep -E '/(db|[0-9a-f-]+\.wal)( \(deleted\))?$' | sort -rk 2)
[[ -n ${{held[db]}} && ${{#held[@]}} -gt 1 ]] || {{ echo "etcd has no database and WAL open" >&2; return 1; }}
fill() (
  shopt -s nullglob
  for name in "${{!held[@]}}"; do
    [ "$name" = db ] && to=snap || to=wal
    copy $to "${{held[$name]}}" && mv -T "$new/$to/${{held[$name]##*/}}" "$new/$to/$name" || return 1
  done
  [ -z "$origin" ] || copy snap "$origin"/*.snap
)
stage "${{held[db]}}" || return 1
is_alive || {{ echo "etcd (process $pid) was killed meanwhile. Its files are saved in $new" >&2; return 1; }}
exchange && kill -KILL $pid && while is_alive; do sleep 0.02; done"""
