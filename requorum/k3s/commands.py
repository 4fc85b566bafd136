"""Write the commands of the next stage of the work. Operators paste them, so they must be as safe as an action.

Invariant: data is moved aside only after it was copied, and is never deleted. Before that, its server is pointed at
another, so that no start can bootstrap a second cluster. The commands for a host stop at the first one that fails.
The last stage removes the settings that only a join needs.
"""

import posixpath
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.alarms import NOSPACE, can_keep_history, suggest_quota, warn_of_quota
from requorum.etcd.api.member_names import member_names
from requorum.etcd.versions import release_of
from requorum.inventory import Inventory
from requorum.k3s.facts import ASIDE_PREFIX, RESET_DONE, Server, Survey, name_node
from requorum.k3s.settings import FORMER_FLAG, QUOTA
from requorum.k3s.work import Salvage, Work
from requorum.remote.ssh_commands import ssh_options
from requorum.remote.sudo import uses_sudo

_MOVED = ("db/etcd", "db/state.db", "db/state.db-wal", "db/state.db-shm", "tls", "cred")
"""A server that was reinstalled has other certificates, and joins only without them."""
_COPIED = (*_MOVED, "db/snapshots", "token")
_RESET_UNIT = "requorum-reset.service"
_RESET_UNIT_FILE = f"/run/systemd/system/{_RESET_UNIT}"
_RESET_SCRIPT = "/run/requorum-reset.sh"


def format_block(host: str, commands: Iterable[str]) -> str:
    """Return commands that can be pasted together. An empty host is the control node."""
    chained = " &&\n".join(map(command, commands))
    if not chained:
        return ""
    return lines(f"On {host}, as root:" if host else "On this machine:", chained)


def advise_rancher(survey: Survey, *, restores: bool) -> str:
    """Return what the operator must know if Rancher manages the cluster; otherwise empty."""
    if not any(server.settings.is_managed_by_rancher for server in survey.servers.values()):
        return ""
    if restores:
        return (
            "Rancher manages this cluster. Try its own restore first, under Cluster Management > Snapshots, if you can "
            "accept losing every write since its snapshot. Otherwise change nothing in Rancher until you have finished here."
        )
    return (
        "Rancher manages this cluster, and may restart its servers. Change nothing there until you have finished here."
    )


def advise_on_quota(survey: Survey, quota: int) -> str:
    """Return how to raise the quota of a serving cluster."""
    advice = ["To raise it, run these on one server at a time. Wait until its Node is Ready before you go on."]
    if len(survey.servers) < 3:
        advice.append("Kubernetes's API is down during each restart.")
    for server in survey.servers.values():
        if server.is_serving:
            restart = f"systemctl restart {server.settings.unit}"
            advice.append(format_block(server.name, [*_configure(server, QUOTA, str(quota)), restart]))
    return lines(*advice)


def advise_on_arguments(server: Server, values: Mapping[str, str]) -> str:
    """Return how to change settings of a server's etcd."""
    arguments = " and ".join(f"`{name}={value}`" for name, value in values.items())
    return lines(
        f"Set {arguments} under `etcd-arg` in {server.settings.config_file}, or wherever this server sets `etcd-arg`. "
        "Then restart it, one server at a time:",
        f"  systemctl restart {server.settings.unit}",
    )


def advise_stop(server: Server) -> str:
    """Return the block that stops a server's etcd; empty if it does not run."""
    return format_block(server.name, _stop(server))


@dataclass(frozen=True)
class Stage:
    purpose: str
    """What the commands do, in sentences."""
    blocks: Sequence[str]

    @property
    def text(self) -> str:
        return "\n\n".join(filter(None, ["Run these in order, and stop if one fails.", *self.blocks]))


@dataclass(frozen=True)
class Instructions:
    inventory: Inventory
    survey: Survey
    work: Work

    def next_stage(self) -> Stage:
        """Return the first stage of what is left. The operator plans again after it, so each stage rests on a new survey.

        A server that lacks the cluster's token gets it in a stage of its own, before it has to start.
        """
        stage = self._choose_stage()
        return replace(stage, purpose=lines(advise_rancher(self.survey, restores=self.work.restores), stage.purpose))

    def _choose_stage(self) -> Stage:
        work = self.work
        if work.renewals:
            return self._renew()
        if work.cleanups:
            return self._clean_up()
        if work.salvage:
            return self._make_snapshot(work.salvage)
        if work.snapshot:
            return self._copy_token(work.kept) or self._restore()
        if work.alarms:
            return self._end_alarm()
        # Only a quorum can remove and add members, so every start comes before the first rejoin.
        has_quorum = self._anchor.is_serving
        if work.starts or not has_quorum:
            return self._copy_token(self._list_wrong_tokens()) or self._start()
        return self._copy_token(work.rejoins[:1]) or self._rejoin()

    @property
    def _anchor(self) -> Server:
        """The server through which the others join."""
        return self.survey.servers[self.work.kept[0]]

    def _servers(self, names: Iterable[str]) -> list[Server]:
        return [self.survey.servers[name] for name in names]

    # The stages

    def _renew(self) -> Stage:
        blocks = []
        for server in self._servers(self.work.renewals):
            blocks.append(format_block(server.name, [f"systemctl restart --no-block {server.settings.unit}"]))
        # A renewed member refuses the expired certificates of its peers, so they cannot take turns.
        purpose = f"Restart {', '.join(self.work.renewals)}, which renews the certificates."
        if not self.survey.groups:
            purpose += " The API is down meanwhile."
        return Stage(purpose, [*blocks, self._plan_again()])

    def _clean_up(self) -> Stage:
        blocks = []
        for server in self._servers(self.work.cleanups):
            settings = server.settings
            commands = []
            if settings.former_join_url and "server" in settings.fixed_by_flag:
                commands = _edit_flag(server, "server", settings.former_join_url)
            blocks.append(format_block(server.name, [*commands, shlex.join(["rm", *settings.leftovers])]))
        purpose = (
            "Remove the temporary settings. While `server` is set, a later reset is refused. No restart is needed."
        )
        return Stage(purpose, [*blocks, self._plan_again(keeps_flags=False)])

    def _make_snapshot(self, salvage: Salvage) -> Stage:
        blocks = []
        purpose = (
            f"The snapshot must first be rewritten, as {salvage.output}, with a revision that is safe for Kubernetes."
        )
        # No snapshot was given, so one is made from the servers' files. It would lack what a running server writes later.
        if not self.work.snapshot_sha256:
            purpose = lines(
                "Stop every server, and make a snapshot from their files. Kubernetes's API is down until the restore.",
                *salvage.remarks,
            )
            blocks = [*self._guard_rejoining(), advise_stop(self._anchor)]
        commands = [
            invocation.subcommand(invocation.join(["salvage", *salvage.arguments])),
            invocation.command("plan", restore=salvage.output, adding=self.inventory.decisions),
        ]
        return Stage(purpose, [*blocks, format_block("", commands)])

    def _restore(self) -> Stage:
        target = self._anchor
        settings = target.settings
        others = self._servers((*self.work.rejoins, *self.work.lost))
        upload = f"/var/tmp/requorum-{self.work.snapshot_sha256[:12]}.db"
        log = target.locate_reset_log(self.work.snapshot_sha256)
        blocks = [format_block("", [self._upload(target.name, self.work.snapshot, upload)])]
        blocks += self._disable_lost()
        for server in others:
            blocks.append(format_block(server.name, self._set_aside(server, self._point(server, target))))
        commands = [
            # The target keeps its data unless the whole snapshot has arrived.
            f"echo '{self.work.snapshot_sha256}  {upload}' | sha256sum -c",
            *self._set_aside(target, [*self._prepare_reset(target, others), *_define_reset(target, upload, log)]),
            *_run_reset(log),
            f"systemctl start --no-block {settings.unit}",
        ]
        version = f" ({target.version})" if target.version else ""
        purpose = lines(
            f"Restore {self.work.snapshot} on {target.name}{version}.",
            f"The reset prints nothing until it ends. Its log is {log}.",
            "The token fits the snapshot." if self.work.token else "",
            "The other servers' data is moved aside first, so that the old cluster cannot come back." if others else "",
            f"When every server is back, restart {settings.distribution.program}-agent on the agents.",
            self._describe_lost(),
        )
        return Stage(purpose, [*blocks, format_block(target.name, commands), self._plan_again(keeps_flags=False)])

    def _prepare_reset(self, target: Server, others: Sequence[Server]) -> list[str]:
        """Return the commands that give a server the files and settings that a reset needs."""
        settings = target.settings
        commands = [*self._provide_token(target), *self._provide_quota(target)]
        token_file = self._find_token(target)
        if token_file and "token" not in target.entries:  # A reset looks for this file.
            commands.append(shlex.join(["install", "-D", "-m", "600", token_file, f"{settings.server_dir}/token"]))
        if not settings.join_url:  # If the reset fails, even its own address keeps it from bootstrapping.
            commands += self._point(target, others[0] if others else target)
        commands.append(sh(t"mkdir -p {settings.server_dir}/db"))
        return commands

    def _describe_lost(self) -> str:
        if not self.survey.unreachable:
            return ""
        return (
            f"Keep {', '.join(self.survey.unreachable)} off. To bring such a host back, boot only one at a time, "
            f"stop {self._anchor.settings.unit} on it at once, and plan without `--lost`. Do not move its data yourself."
        )

    def _end_alarm(self) -> Stage:
        """Return the stage that raises the quota where that is needed, and then disarms NOSPACE."""
        work = self.work
        blocks = self._guard_rejoining()
        for server in self._servers(dict.fromkeys((*work.enlarged, *work.starts))):
            restart = f"systemctl restart --no-block {server.settings.unit}"
            blocks.append(format_block(server.name, [*self._provide_quota(server), restart]))
        requests = []
        for member in work.alarms:
            body = f'{{"action":"DEACTIVATE","memberID":"{member}","alarm":"{NOSPACE}"}}'
            request = ask_gateway(self._anchor, "maintenance/alarm", body)
            # Under NOSPACE, k3s exits soon after every start, so the request is repeated until etcd is up.
            pause = "[ $SECONDS -lt $end ] || exit; sleep 0.3"
            requests.append(f"(end=$((SECONDS + 120)); until {request}; do {pause}; done)")
        purpose = "The database is below every server's quota, so disarm the alarm."
        if work.enlarged:
            purpose = lines(
                "Restart the servers with a larger quota, and disarm the alarm. This deletes nothing.",
                warn_of_quota(self._new_quota),
            )
        return Stage(purpose, [*blocks, format_block(self._anchor.name, requests), self._plan_again()])

    def _start(self) -> Stage:
        blocks = self._guard_rejoining()
        for server in self._servers(self.work.starts):
            token = self._provide_token(server) if server.name in self._list_wrong_tokens() else []
            blocks.append(format_block(server.name, [*token, f"systemctl start --no-block {server.settings.unit}"]))
        purpose = []
        if self.work.starts:
            purpose.append(f"Start {', '.join(self.work.starts)}. The data is intact, so no restore is needed.")
        if self.work.rejoins:
            purpose.append(f"Keep {', '.join(self.work.rejoins)} stopped until a later stage.")
        return Stage(lines(*purpose), [*blocks, self._plan_again()])

    def _rejoin(self) -> Stage:
        anchor = self._anchor
        work = self.work
        joiners = self._servers(work.rejoins)
        blocks = []
        purpose = []
        if work.removals:
            blocks.append(format_block(anchor.name, [_save_snapshot(anchor)]))
            purpose.append(f"Take a snapshot, and remove these members: {member_names(work.removals)}.")
        blocks += self._disable_lost()
        if work.lost:
            purpose.append(f"Keep {', '.join(work.lost)} stopped, also at boot.")
        for server in joiners:
            preparation = self._point(server, anchor, self._servers(work.kept))
            blocks.append(format_block(server.name, self._set_aside(server, preparation)))
        # While its old member is listed, k3s rejects a joining server for its duplicate node name.
        removals = [ask_gateway(anchor, "cluster/member/remove", f'{{"ID":"{member.id}"}}') for member in work.removals]
        blocks.append(format_block(anchor.name, removals))
        if joiners:
            server = joiners[0]  # It joins as a learner, and etcd admits one learner at a time.
            start = f"systemctl start --no-block {server.settings.unit}"
            blocks.append(
                format_block(server.name, [*self._provide_token(server), *self._provide_quota(server), start])
            )
            purpose.append(f"Let {server.name} join as a new member. The cluster keeps serving.")
        if joiners[1:]:
            purpose.append(f"These join in later stages, one at a time: {', '.join(work.rejoins[1:])}.")
        gone = [name_node(member.name) for member in work.removals if member.name]
        if gone and not joiners:
            retire = f"also delete its Node, and remove it from the inventory {self.inventory.path.name}"
            purpose.append(f"If a server will never return, {retire}: {', '.join(gone)}.")
        return Stage(lines(*purpose), [*blocks, self._plan_again(keeps_flags=False)])

    def _copy_token(self, names: Sequence[str]) -> Stage | None:
        """Return the stage that brings the token to the servers which lack it; None if none does."""
        lacking = [
            server for server in self._servers(names) if self._needs_token(server) and not self._find_token(server)
        ]
        if not lacking:
            return None
        names_text = ", ".join(server.name for server in lacking)
        purpose = (
            f"Put the cluster's token into {lacking[0].settings.token_copy} on {names_text}, readable only by root."
        )
        commands = []
        holder = next(filter(self._find_token, self.survey.servers.values()), None)
        if holder:
            # The token goes through a pipe, so that it appears in no command.
            read = self._ssh(holder.name, ["cat", self._find_token(holder)])
            for server in lacking:
                write = self._ssh(server.name, ["install", "-D", "-m", "600", "/dev/stdin", server.settings.token_copy])
                commands.append(f"{read} | {write}")
        return Stage(purpose, [*self._guard_rejoining(), format_block("", commands), self._plan_again()])

    def _plan_again(self, *, keeps_flags: bool = True) -> str:
        """Return the last block. A decision about data must not outlive the stage that carries it out."""
        if keeps_flags:
            return format_block("", [invocation.command("plan")])
        # A lost host of the inventory is still unreachable in the next plan, which would ask for this flag again.
        lost = tuple(name for name in self.inventory.decisions.lost if name in self.inventory.host_names)
        return format_block("", [invocation.plain("plan", Decisions(lost=lost))])

    # The commands for one server

    def _disable_lost(self) -> list[str]:
        """Return the blocks that keep the servers which are declared lost from serving a second cluster."""
        blocks = []
        for server in self._servers(self.work.lost):
            blocks.append(format_block(server.name, [f"systemctl disable {server.settings.unit}", *_stop(server)]))
        return blocks

    def _guard_rejoining(self) -> list[str]:
        """Return the blocks that stop the servers which rejoin later, and keep those without data from bootstrapping."""
        blocks = self._disable_lost()
        for server in self._servers(self.work.rejoins):
            commands = _stop(server)
            if not server.has_data and not server.settings.join_url:
                commands += self._point(server, self._anchor)
            blocks.append(format_block(server.name, commands))
        return blocks

    def _set_aside(self, server: Server, preparation: Sequence[str]) -> list[str]:
        """Return the commands that stop a server, prepare it, copy its data and move that aside."""
        directory = server.settings.server_dir
        moved = [posixpath.join(directory, entry) for entry in _MOVED if entry in server.entries]
        if not moved:
            return [*_stop(server), *preparation]
        aside = f"{directory}/db/{ASIDE_PREFIX}{server.next_aside}"
        backups = self.inventory.backup.directory
        archive = f"{backups}/{server.settings.distribution.program}-{server.name}-XXXXXX.tar.gz"
        copied = ["-C", directory, *(entry for entry in _COPIED if entry in server.entries)]
        return [
            sh(t"test ! -e {aside}"),  # The same commands, pasted again later, must not take away the new data.
            # The server may have been started since the survey.
            *_stop(server, is_certain=True),
            sh(t"mkdir -p {backups}"),
            sh(t'tar -chzf "$(mktemp {archive})" {copied:words}'),
            *preparation,
            sh(t"mkdir -p -m 700 {aside}"),
            sh(t"mv {moved:words} {aside}"),
        ]

    def _point(self, server: Server, target: Server, accepted: Sequence[Server] = ()) -> list[str]:
        """Return the commands that make a server join the target, unless it already joins that or an accepted one."""
        if any(map(server.joins, (target, *accepted))):
            return []
        # The peer URL has the address that the servers use among themselves, but it is from etcd's last start.
        address = host_of(target.peer_url) if target.peer_url else ""
        if address not in target.addresses:
            address = target.ssh_address
        url = f"https://[{address}]" if ":" in address else f"https://{address}"
        return _configure(server, "server", f"{url}:{target.settings.port}")

    def _needs_token(self, server: Server) -> bool:
        """Return whether a server is not yet configured with the token that the data needs."""
        wanted = self.work.token
        if wanted is None:
            return False
        configured = server.settings.token
        return configured is None or not configured.fits(wanted)

    def _list_wrong_tokens(self) -> list[str]:
        """Return the stopped servers that could not decrypt their data. One without a token reads its own file."""
        wanted = self.work.token
        if wanted is None:
            return []
        names = []
        for server in self._servers(self.work.starts):
            configured = server.settings.token
            if configured and configured.digest != wanted.digest:
                names.append(server.name)
        return names

    def _find_token(self, server: Server) -> str:
        """Return the server's file that has the cluster's token; empty if there is none."""
        wanted = self.work.token
        for path, token in server.settings.token_files.items():
            if wanted and token.fits(wanted):
                return path
        return ""

    def _provide_token(self, server: Server) -> list[str]:
        if not self._needs_token(server):
            return []
        source = self._find_token(server)
        target = server.settings.token_copy
        commands = [] if source == target else [shlex.join(["install", "-D", "-m", "600", source, target])]
        return commands + _configure(server, "token-file", target)

    def _provide_quota(self, server: Server) -> list[str]:
        if can_keep_history(self.work.size, server.settings.quota):
            return []
        return _configure(server, QUOTA, str(self._new_quota))

    @property
    def _new_quota(self) -> int:
        return self.inventory.decisions.quota or suggest_quota(self.work.size)

    # The commands for the control node

    def _upload(self, name: str, path: str, target: str) -> str:
        # scp would take a name with a colon for a host, and one that begins with a dash for an option.
        source = path if path.startswith("/") else f"./{path}"
        if self.inventory.host(name).is_local:
            return shlex.join(["cp", "-p", source, target])
        return shlex.join(["scp", "-p", *ssh_options(self.inventory.host(name)), source, f"{name}:{target}"])

    def _ssh(self, name: str, words: Sequence[str]) -> str:
        host = self.inventory.host(name)
        remote = shlex.join(["sudo", *words] if uses_sudo(host) else words)
        return remote if host.is_local else shlex.join(["ssh", *ssh_options(host), name, remote])


def _define_reset(server: Server, upload: str, log: str) -> list[str]:
    """Return the commands that write a temporary copy of the server's unit, which restores the uploaded snapshot.

    That gives the reset every flag and variable of the service, and no secret has to be printed. The copy hands the
    service's command to a script of one line, which adds the reset's flags at the end, where they win.
    """
    unit = server.settings.unit
    flags = [f"{flag}=" for flag in server.settings.emptied_flags]
    # If S3 is configured, k3s would look for the snapshot there.
    flags += ["--etcd-s3=false", "--cluster-reset", f"--cluster-reset-restore-path={upload}"]
    script = sh(t'exec "$@" {flags:words} > {log} 2>&1')
    # An empty ExecStart only clears the earlier ones, so it stays. A prefix such as `-` is dropped.
    insert_script = rf"s|^ *ExecStart *= *[-+!]*\([^ ]\)|ExecStart=/bin/sh {_RESET_SCRIPT} \1|"
    # These specifiers would otherwise stand for the name of the copy.
    keep_name = f"/^ *Environment/s|%[Np]|{unit.removesuffix('.service')}|g"
    edit = shlex.join(["sed", "-e", insert_script, "-e", keep_name])
    overrides = r"\n[Service]\nType=oneshot\nRestart=no\nTimeoutStartSec=0\n"
    return [
        sh(t"printf '%s\\n' {script} > {_RESET_SCRIPT:raw}"),
        f"install -m 600 /dev/null {_RESET_UNIT_FILE}",
        f"systemctl cat {unit} | {edit} > {_RESET_UNIT_FILE}",
        f"grep -q {_RESET_SCRIPT} {_RESET_UNIT_FILE}",
        f"printf '{overrides}' >> {_RESET_UNIT_FILE}",
        "systemctl daemon-reload",
    ]


def _run_reset(log: str) -> list[str]:
    """Return the commands that run and remove that unit, and fail unless the restore has succeeded."""
    # Ctrl-C or a lost terminal ends only systemctl, so the trap ends the reset.
    cleanup = f"systemctl stop {_RESET_UNIT}; rm {_RESET_UNIT_FILE} {_RESET_SCRIPT}; systemctl daemon-reload"
    return [
        sh(t": > {log}"),
        f"(trap '{cleanup}' EXIT; systemctl start {_RESET_UNIT} || true)",
        sh(t"tail -n 3 {log}"),
        # An interrupted reset exits with 0 too.
        sh(t"grep -qF {RESET_DONE} {log}"),
    ]


def _save_snapshot(server: Server) -> str:
    """Return the command with which a serving server saves a snapshot before the member list changes."""
    settings = server.settings
    words = [settings.program, "etcd-snapshot", "save", "--name=before-rejoin"]
    words.append(f"--data-dir={settings.data_dir}")
    if settings.config_file != settings.distribution.config_file:
        words.append(f"--config={settings.config_file}")
    if settings.s3_location:  # The command reads the server's settings, and would fail for as long as S3 is down.
        words.append("--etcd-s3=false")
    # In newer releases, this command asks the running server, and has to be told of an unusual port.
    has_server_flag = release_of(server.version.removeprefix("v")) >= (1, 30)
    if has_server_flag and settings.port not in ("6443", settings.distribution.join_port):
        words.append(f"--etcd-server=https://127.0.0.1:{settings.port}")
    return shlex.join(words)


def _stop(server: Server, *, is_certain: bool = False) -> list[str]:
    """Return the commands that stop a running server. With `is_certain`, also those for one that was found stopped."""
    if not (server.is_running or is_certain):
        return []
    commands = [f"systemctl stop {server.settings.unit}"]
    # RKE2's etcd is a static pod, which keeps running after the unit has stopped.
    if server.settings.distribution.has_etcd_pod:
        pattern = f"^etcd --config-file={server.settings.server_dir}/db/etcd/config"
        commands.append(shlex.join(["timeout", "60", "sh", "-c", sh(t"while pkill -f {pattern}; do sleep 1; done")]))
    return commands


def _configure(server: Server, name: str, value: str) -> list[str]:
    """Return the commands that change a setting: in a drop-in of its own, and in the unit if a flag would override that."""
    settings = server.settings
    directory = f"{settings.config_file}.d"
    # The last file in alphabetical order wins.
    file = f"{directory}/{max('zz', settings.last_drop_in)}-requorum-{name}.yaml"
    # Without the plus sign, this would replace the user's other arguments for etcd.
    line = f'etcd-arg+: ["{QUOTA}={value}"]' if name == QUOTA else f"{name}: {value}"
    if name not in settings.fixed_by_flag:
        return [sh(t"mkdir -p {directory}"), sh(t"echo {line} > {file}")]
    if name != "server":  # The server keeps needing this value.
        return _edit_flag(server, name, value)
    former = FORMER_FLAG + (settings.former_join_url or settings.fixed_by_flag[name])
    write = sh(t"printf '%s\\n' {line} {former} > {file}")
    return [sh(t"mkdir -p {directory}"), write, *_edit_flag(server, name, value)]


def _edit_flag(server: Server, name: str, value: str) -> list[str]:
    """Return the commands that give a flag in the unit another value."""
    settings = server.settings
    prefix = f"{QUOTA}=" if name == QUOTA else ""
    # The values become a pattern and a replacement for sed. An IPv6 address, for example, has brackets.
    old = re.sub(r"[][.*^$|\\]", r"\\\g<0>", prefix + settings.fixed_by_flag[name])
    new = re.sub(r"[|&\\]", r"\\\g<0>", prefix + value)
    return [
        shlex.join(["sed", "-i.bak", "--follow-symlinks", f"s|{old}|{new}|", settings.unit_file]),
        # sed succeeds even if it has replaced nothing.
        shlex.join(["grep", "-qF", prefix + value, settings.unit_file]),
        "systemctl daemon-reload",
    ]


def ask_gateway(server: Server, path: str, body: str, seconds: int = 10, output: str = "/dev/null") -> str:
    """Return a request to etcd's JSON gateway, which takes the place of etcdctl."""
    tls = f"{server.settings.server_dir}/tls/etcd"
    files = ["--cacert", f"{tls}/server-ca.crt", "--cert", f"{tls}/client.crt", "--key", f"{tls}/client.key"]
    curl = ["curl", "-fsS", "-m", str(seconds), "--noproxy", "*", *files]
    return shlex.join([*curl, "-o", output, "-d", body, f"{server.gateway}/v3/{path}"])
