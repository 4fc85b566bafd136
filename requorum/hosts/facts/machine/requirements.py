"""Read whether a host has what the later steps need: programs, a sandbox, file systems, and access for etcd's user.

Access is tried as that user instead of being derived from owners and modes, so groups and ACLs count.
"""

from __future__ import annotations

from dataclasses import dataclass

from requorum.remote.probes.disk import Room

PACKAGES = {
    "coreutils": (
        "base64 chmod chown chroot cksum cp cut date dd df dirname du head id install ln mkdir mktemp mv nice od "
        "readlink rmdir sha256sum sleep sort stat sync tail tee timeout touch tr truncate"
    ),
    "diffutils": "cmp",
    "findutils": "find xargs",
    "gawk": "awk",
    "grep": "grep",
    "gzip": "gzip",
    "iproute2": "ip",
    "openssl": "openssl",
    "sed": "sed",
    "tar": "tar",
    "util-linux": "flock mount setpriv unshare",
}
PACKAGE_OF = {program: package for package, programs in PACKAGES.items() for program in programs.split()}

MISSING = f"""missing=
for name in {" ".join(PACKAGE_OF)}; do
  type -P $name > /dev/null || missing+=" $name"
done
echo "missing=$missing"
"""
"""Shell: prints which of these programs are not installed."""

_DISKS = r"""
disk() { nearest "$2"; echo "disk=$1 $(stat -L -c '%d %u' "$near") $(stat -f -c '%a %S %c %d %b %f' "$near")"; }
disk data "${data:-/var/lib/etcd}"
disk backup "$backup"
[[ $wal/ == "$data"/* ]] || {
  disk wal "$wal"
  [[ -n $wal_needed || ! -d $wal || $(stat -L -c %d "$wal") == "$(nearest "$data"; stat -L -c %d "$near")" ]] ||
    echo "wal_used=$(du -s -D -B1 "$wal" 2>/dev/null | cut -f 1)"
}
"""

_SANDBOX = r"""
if [ $EUID = 0 ] && type -P unshare > /dev/null; then
  error=$(unshare --net --mount -- ls -d /mnt/. 2>&1 > /dev/null) || echo "sandbox_error=${error%%$'\n'*}"
fi
"""

_ACCESS = r"""
is_denied() {  # succeeds if etcd's user lacks access $2 (enter, or full) to directory $1, whatever its parents allow
  local at=/proc/self/fd/0 more=()
  [ "$2" = enter ] || more=(-a -r $at -a -w $at)
  # The program `test` of uutils ignores ACLs and supplementary groups.
  chroot --userspec="$uid:$gid" --groups="$groups" / bash --norc -c 'test "$@"' test -x $at "${more[@]}" 2>/dev/null < "$1"
  [ $? = 1 ]
}
use_of() {  # prints whether directory $1 contains anything but the way to etcd's directories
  local entry
  [ -z "$(needed_in "$1" /mnt /media)" ] || { echo shared; return; }
  while IFS= read -rd '' entry; do
    entry=${entry%.tmp}
    [[ $'\n'$own_paths == *$'\n'"$entry"/* ]] || { echo shared; return; }
  done < <(find "$1/" -mindepth 1 -maxdepth 1 ! -name lost+found -print0)
  echo dedicated
}
print_denied() {
  local name value uid gid groups at; local -A property=() seen=()
  while IFS== read -r name value; do property[${name:-none}]=$value; done \
    < <(show_unit -p Group -p SupplementaryGroups -p DynamicUser)
  [ "${property[DynamicUser]}" != yes ] || return 0  # systemd creates the user at each start, and gives it the directory
  if uid=$(id -u -- "$user" 2>/dev/null); then gid=$(id -g -- "$user") groups=$(id -G -- "$user")
  elif [[ $user != *[!0-9]* ]]; then uid=$user gid=$user groups=$user
  else echo "unknown_user=$user"; return
  fi
  gid=${property[Group]:-$gid} groups+=${property[SupplementaryGroups]:+ ${property[SupplementaryGroups]}}
  groups=${groups// /,}
  at=$(chroot --userspec="$uid:$gid" --groups="$groups" / find -L "$data/member" "$wal" ! -name requorum.tmp \
    ! \( -readable -writable \) -print -quit 2>&1) && [ -z "$at" ] && ! is_denied "$data" full && echo data_usable=yes
  while read -r at; do
    at=${at%/}
    while at=${at%/*}; [[ $at == /?* && -z ${seen[$at]} ]]; do
      seen[$at]=yes
      [ -d "$at" ] && is_denied "$at" enter && echo "denied=parent $(use_of "$at") $at"
    done
  done <<< "$own_paths"
  for at in "${own[@]}"; do [ -d "$at" ] && is_denied "$at" full && echo "denied=own dedicated $at"; done
  [ -n "${own[1]}" ] || return 0
  at=$(dirname "$wal")  # etcd creates a WAL next to its directory, and renames it
  if [ ! -d "$at" ]; then echo "denied=wal-parent dedicated $at"
  elif is_denied "$at" full; then echo "denied=wal-parent $(use_of "$at") $at"
  fi
}
print_if_of_root() {  # for directory $2 of kind $1; a missing one has its nearest parent's owner, and mode 0
  local use=dedicated owner group mode
  nearest "$2"
  read -r owner group mode < <(stat -L -c '%u %g %a' "$near")
  if [ ! -d "$2" ]; then mode=0; elif [ "$1" != own ]; then use=$(use_of "$2"); fi
  [ "$owner" != 0 ] || echo "of_root=$group $mode $1 $use $2"
}
print_access() {
  local at own_paths own=("$data")
  [[ $wal/ == "$data"/* ]] || own+=("${wal%/}")
  own_paths=$({ printf '%s\n' "${own[@]}"; readlink -m -- "${own[@]}"; } | sed 's,$,/,')
  if of_image "$shown"; then
    for at in "${own[@]}"; do print_if_of_root own "$at"; done
    [ -z "${own[1]}" ] || print_if_of_root wal-parent "$(dirname "$wal")"
    find -H "$data/member" "$wal" ! -name requorum.tmp -user 0 ! -perm /go=w -printf 'root_only=yes\n' -quit 2>/dev/null || true
  elif [ "${user:-root}" != root ]; then print_denied
  fi
}
[[ $EUID != 0 || -z $data ]] || print_access
"""

COMMAND = _DISKS + _SANDBOX + _ACCESS
"""Shell: a part of the command of `hosts.facts.machine.system`, whose variables and functions it uses."""


@dataclass(frozen=True, slots=True)
class Disk:
    """The file system of a directory or, if that does not exist, of its nearest parent."""

    place: str
    """`data`, `backup`, or `wal` for a WAL directory outside the data directory."""
    device: int
    owner: int
    """The user ID of the directory's owner."""
    room: Room


@dataclass(frozen=True, slots=True)
class Denied:
    """A directory that etcd's user cannot use as it must."""

    path: str
    kind: str
    """`own` is the data or WAL directory. etcd must be able to enter a `parent`, and to write to the `wal-parent`."""
    is_dedicated: bool = True
    """It contains only etcd's directories, so it can be given to etcd's user."""


@dataclass(frozen=True, slots=True)
class RootOwned:
    """A directory of root that a container needs. Its group and mode decide whether the container's user is denied."""

    directory: Denied
    group: str
    mode: int


@dataclass(frozen=True, slots=True)
class Provisions:
    """What the first survey found of the things that later steps need."""

    disks: tuple[Disk, ...] = ()
    denied: tuple[Denied, ...] = ()
    unknown_user: str = ""
    """The user of etcd's unit, if it does not exist."""
    sandbox_error: str = ""
    """Why the namespaces of a sandbox cannot be set up."""
    wal_used: int = 0
    """The bytes in a WAL directory that is on another file system than the data directory."""
    root_owned: tuple[RootOwned, ...] = ()
    is_data_usable: bool = False
    """etcd's user was able to read and write all of the member's data, regardless of its owner."""
    has_root_only_data: bool = False
    """Only root can write to some of the member's data. This is read only if etcd runs from an image."""

    def disk(self, place: str) -> Disk | None:
        return next((disk for disk in self.disks if disk.place == place), None)

    def is_same_disk(self, place: str, other: str) -> bool:
        """Return whether two places share a file system. A WAL that was not measured is in the data directory."""
        devices = {disk.place: disk.device for disk in self.disks}
        devices.setdefault("data", -1)
        devices.setdefault("wal", devices["data"])
        return devices.get(place) == devices.get(other)


def parse(output: str) -> Provisions:
    """Parse the output of `COMMAND`. A disk that could not be read is left out. Raises ValueError for malformed output."""
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    disks = [value.split() for key, value in lines if key == "disk"]
    denied = [value.split(" ", 2) for key, value in lines if key == "denied"]
    of_root = [value.split(" ", 4) for key, value in lines if key == "of_root"]
    values = dict(lines)
    return Provisions(
        disks=tuple(_disk(*words) for words in disks if len(words) == 9),
        denied=tuple(Denied(path, kind, use == "dedicated") for kind, use, path in denied),
        unknown_user=values.get("unknown_user", ""),
        sandbox_error=values.get("sandbox_error", ""),
        wal_used=int(values.get("wal_used") or 0),
        root_owned=tuple(
            RootOwned(Denied(path, kind, use == "dedicated"), group, int(mode, 8))
            for group, mode, kind, use, path in of_root
        ),
        is_data_usable="data_usable" in values,
        has_root_only_data="root_only" in values,
    )


def _disk(place: str, *numbers: str) -> Disk:
    device, owner, available, block_size, inodes, free_inodes, blocks, unused = map(int, numbers)
    used = (blocks - unused) * block_size
    return Disk(place, device, owner, Room.from_counts(available * block_size, inodes, free_inodes, used))
