"""Read the state of a Compose service, in the terms of a systemd unit."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.hosts.launchers.containers.docker import ENGINE, FENCE, FORCE, LABEL

FUNCTION = (
    ENGINE
    + rf"""
stored_containers() {{  # prints what `compose_service` asks Docker for, from the files of a stopped Docker
  local file policy
  grep -lsF "\"{LABEL}.project\":\"$etcd_compose_project\"" "$(configured_docker_root)"/containers/*/config.v2.json |
    while IFS= read -r file; do
      grep -qF "\"{LABEL}.service\":\"$etcd_compose_service\"" "$file" || continue
      file=${{file%/*}}/hostconfig.json
      policy=$(sed -nE 's/.*"RestartPolicy":\{{"Name":"([a-z-]*)".*/\1/p' "$file")
      echo "exited 0 0 ${{policy:-no}} $file"
    done
}}
launchers() {{  # prints the units that run `compose up` on the project, and are enabled or still attached to it
  local name shown script starts=$'compose[^\n]* (up|start)([^[:alnum:]_]|$)' edge='[^[:alnum:]_.-]'
  for name in $(grep -lsF -e compose -e "$etcd_compose_directory" /etc/systemd/system/*.service{{,.d/*.conf}} \
    /usr/lib/systemd/system/*.service < /dev/null | sed -E 's,.*/([^/]*\.service).*,\1,' | sort -u); do
    name=${{name/@./@${{etcd_compose_directory##*/}}.}}
    shown=$(systemctl show "$name" -p ExecStart -p WorkingDirectory -p UnitFileState -p MainPID)$'\n'
    [[ ! $shown =~ argv\[\]=([^\ ]*/(ba)?sh\ )?(/[^\ ]+) ]] || {{
      script=${{BASH_REMATCH[3]}}
      [[ $script == */docker* && $script != *.sh ]] || shown+=$(grep -Isv -m 500 '^ *#' "$script")$'\n'
    }}
    [[ $shown =~ $starts && $shown =~ $edge"$etcd_compose_directory"$edge ]] || continue
    etcd_neighbours+=" $name"  # it is no second etcd, whatever its name
    [[ $shown != *UnitFileState=enabled* ]] || echo "Launcher=$name"
    [[ $shown == *MainPID=0* ]] || echo "Attached=$name"
  done
}}
compose_service() {{
  local ids listed= status pid code policy file active=inactive sub=dead main=0 restart=no ours=
  if docker_is_up && ids=$(service_ids 2>/dev/null) && {{ [ -z "$ids" ] || listed=$(ask_docker container inspect -f \
    '{{{{.State.Status}}}} {{{{.State.Pid}}}} {{{{.State.ExitCode}}}} {{{{.HostConfig.RestartPolicy.Name}}}}' $ids); }}; then
    echo Engine=up
  else
    listed=$(stored_containers)
    ! etcd_lives || active=active sub=running  # with live-restore, containers outlast Docker
  fi
  while read -r status pid code policy file; do
    [ "${{policy:-no}}" = no ] || restart=$policy
    [ -z "$file" ] || echo "PolicyFile=$file"
    [ $active != active ] || continue
    case $status-$code in
      running-*|paused-*) active=active sub=$status main=$pid;;
      restarting-*) active=activating sub=auto-restart;;
      -|*-0|*-137|*-143) ;;  # there is no container, or it was stopped
      *) active=failed sub=failed;;
    esac
  done <<< "$listed"
  [ ! -e {FENCE} ] || {{ echo OurFence=yes; [ $restart != no ] || ours={FENCE}; }}
  [ ! -e {FORCE} ] || {{ echo OurForce=yes; ours+=" {FORCE}"; }}
  printf '%s\n' LoadState=loaded ActiveState=$active SubState=$sub MainPID=$main FragmentPath= "DropInPaths=$ours" \
    Policy=$restart
  systemctl show "$unit" -p UnitFileState
  launchers
}}
"""
)
"""Shell: `compose_service` prints the state like `systemctl show`. Needs `etcd_lives` and `find_runtime`.

The fence and the forced start are listed as drop-ins while they are in effect. The unit file state is Docker's.
"""

KEYS = ("Engine", "Policy", "PolicyFile", "Launcher", "Attached")
"""The lines that `FUNCTION` prints besides those of a unit."""


@dataclass(frozen=True, slots=True)
class ComposeState:
    """What may start a Compose service's container."""

    is_engine_up: bool = True
    restart: str = "no"
    """The restart policy of the existing container, which may differ from that of the Compose file."""
    policy_files: tuple[str, ...] = ()
    """The files in which Docker keeps that policy. They are known only if Docker is not up."""
    launchers: tuple[str, ...] = ()
    """The enabled units that run `docker compose up` on the project."""
    attached: tuple[str, ...] = ()
    """The units in which that command is still running."""


def parse(output: str) -> ComposeState:
    lines = [line.partition("=") for line in output.splitlines()]
    engine, policy, *rest = (tuple(value for name, _, value in lines if name == key) for key in KEYS)
    return ComposeState(bool(engine), "".join(policy) or "no", *rest)
