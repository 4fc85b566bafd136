"""What can be wrong with one server, as problems. A finding without a remedy is corrected by the printed commands."""

import posixpath
import shlex
from collections.abc import Sequence

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Evidence, Problem
from requorum.common.text import size
from requorum.common.wording import command, lines
from requorum.etcd.api.responses import Member, denial_in
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.tls.clocks import check_offset
from requorum.etcd.versions import release_of
from requorum.inventory import Inventory
from requorum.k3s.commands import advise_rancher, advise_stop, format_block
from requorum.k3s.copies import Copies, Copy
from requorum.k3s.facts import Server, Survey
from requorum.k3s.histories import plan_command
from requorum.remote.probes.space import SEGMENT
from requorum.remote.probes.volatile import check_lasting

_SAVED = "db/saved-open-files/member"


def check_survey(survey: Survey, inventory: Inventory) -> list[Problem]:
    """Return why the survey may not show the servers as they are."""
    problems = []
    for name, reason in survey.unknown.items():
        if not inventory.consent.is_lost(name):
            remedy = (
                "Correct that, or the inventory's `hosts` or `unit`. On a reinstalled host, install the other servers' "
                "version with their settings, but do not start it yet."
            )
            problems.append(Problem("config-unreadable", name, reason, remedy))
    if not survey.servers:
        for name, host in survey.unreachable.items():
            problems.append(Problem("no-host-reachable", name, f"It is unreachable: {host.reason}", host.advice))
        return problems or [Problem("no-host-reachable", "", "No server could be surveyed.")]
    # Beside servers with etcd's data, one on SQLite is only an emptied member, which can rejoin.
    if not any(server.has_data for server in survey.servers.values()):
        for name, server in survey.servers.items():
            if server.has_sqlite:
                summary = "It has a SQLite database, and no server has etcd data."
                problems.append(Problem("etcd-not-found", name, summary, "Requorum cannot recover SQLite."))
    for server in survey.servers.values():
        if server.api.error or server.needs_renewal:  # By a wrong clock, curl and etcd reject good certificates.
            problems += check_offset(server.name, server.clock_offset)
        problem = _check_server(server)
        if problem:
            problems.append(problem)
    return problems


def _check_server(server: Server) -> Problem | None:
    """Return the most urgent reason why a server's data cannot be judged yet."""
    name = server.name
    settings = server.settings
    saved = posixpath.join(settings.server_dir, _SAVED)
    # Any other advice could stop the process. Once the files are saved, they are judged like other misplaced data.
    if server.deleted_files and saved not in server.nearby:
        commands = [shlex.join(["mkdir", "-m", "700", "-p", f"{saved}/snap", f"{saved}/wal"])]
        commands += [shlex.join(["cp", file, f"{saved}/{path}"]) for path, file in sorted(server.deleted_files.items())]
        remedy = lines(
            "Do not stop it. Save the files at once, because etcd may exit within 30 seconds.\n",
            format_block(name, commands),
            format_block("", [invocation.command("plan")]),
        )
        return Problem(
            "data-dir-deleted", name, "etcd's files were deleted, and only its process still has them.", remedy
        )
    # The server looks emptied, although its disk may have the newest data.
    if server.unmounted:
        summary = f"etcd's data belongs on {', '.join(server.unmounted)}, which is not mounted."
        remedy = lines(
            "Mount that disk while the server is stopped.",
            f"The mount hides the present {settings.server_dir}/db, so copy that first." if server.has_data else "",
            advise_stop(server),
        )
        return Problem("data-inaccessible", name, summary, remedy)
    if settings.forced_by:
        summary = f"`{settings.forced_by}` is set, so every start acts like etcd's force-new-cluster."
        remedy = (
            f"Remove it from {settings.config_file}, {settings.config_file}.d, {settings.unit_file} or that unit's "
            "environment file. Then run `systemctl daemon-reload`, which restarts nothing."
        )
        return Problem("config-sets-force", name, summary, remedy)
    authorities = [f"{name}.crt" for name in server.expired if name.endswith("-ca")]
    if authorities:
        summary = f"etcd's CA has expired: {', '.join(authorities)} in {settings.server_dir}/tls/etcd."
        remedy = (
            f"No restart renews a CA. See `certificate rotate-ca` in the documentation of {settings.distribution.name}. "
            "That command works only while etcd still accepts the server's writes."
        )
        return Problem("certificate-expired", name, summary, remedy)
    if server.needs_renewal:  # That is why it could not be asked.
        return check_room_to_start(server)
    if server.api.error:
        code = "auth-enabled" if denial_in(server.api.error) else "member-not-asked"
        summary = f"etcd could not be asked at {server.gateway}, so it is unknown whether it serves: {server.api.error}"
        remedy = f"Requorum needs curl on the server, and valid client certificates in {settings.server_dir}/tls/etcd."
        return Problem(code, name, summary, remedy)
    return None


def find_fault(copy: Copy, members: Sequence[Member | DbMember], survey: Survey) -> Problem | None:
    """Return why a server cannot go on with its data. `members` is the cluster's member list."""
    server = copy.server
    inspection = copy.inspection
    if inspection.starts != "yes":
        return Problem("data-damaged", server.name, lines(*inspection.damage))
    # k3s writes the tombstone when it learns of its removal. A server that was down at that time has none.
    if "db/etcd/tombstone" in server.entries:
        return Problem("member-removed", server.name, "Its member was removed from the cluster.")
    if inspection.member_id not in {member.id for member in members}:
        return Problem("member-removed", server.name, "Its member is not in the cluster's member list.")
    # etcd can fail on data in which Requorum's readers find no damage.
    if server.crash:
        return Problem("data-damaged", server.name, f"etcd exits on this data: {server.crash.message}")
    address = _find_member_address(copy)
    # A copy of another server's data would run under that server's member ID.
    for other in survey.servers.values():
        if address in other.addresses and address not in server.addresses:
            return Problem(
                "cloned-member", server.name, f"It has the data of the member at {address}, which is {other.name}."
            )
    return None


def _find_member_address(copy: Copy) -> str:
    """Return the peer address that the data lists for its own member; empty if it lists none."""
    for member in copy.inspection.members:
        if member.id == copy.inspection.member_id and member.peer_urls:
            return host_of(member.peer_urls[0])
    return ""


def find_obstacle(copy: Copy, serving: Sequence[Server]) -> Problem | None:
    """Return the cause outside etcd that keeps a server with intact data from serving."""
    server = copy.server
    address = _find_member_address(copy)
    # An address that could not be read, from the data or from the host, is no evidence of a change.
    if address and server.addresses and address not in server.addresses:
        flags = Decisions(replace=(server.name,))
        summary = f"Its member has the address {address}, which the host no longer has."
        remedy = lines("Give the host that address again. To keep the new one instead, run:", plan_command(flags))
        return Problem("listen-address-missing", server.name, summary, remedy, flags, Evidence.CONFLICTING_DATA)
    if server.unit_state == "active":  # Its start is over.
        return _check_space(server, SEGMENT)
    # A start defragments the database into a second file.
    needed = SEGMENT + copy.inspection.database.bytes_in_use
    # It compares its certificates with the cluster's. Unless another server sends those, it reads a copy of its database.
    can_ask = server.settings.token and any(map(server.joins, serving))
    return _check_space(server, needed if can_ask else max(needed, server.database_bytes))


def check_room_to_start(server: Server) -> Problem | None:
    """Return a problem if a server lacks the room to copy or defragment its database at a restart."""
    return _check_space(server, max(SEGMENT, server.database_bytes))


def _check_space(server: Server, needed: int) -> Problem | None:
    if server.free_bytes is None or server.free_bytes >= needed:
        return None
    summary = f"{server.settings.server_dir}/db has {size(server.free_bytes)} free, and a start needs {size(needed)}."
    return Problem("data-no-space", server.name, summary, "Free space on that disk, without deleting etcd's files.")


def check_joiner(server: Server, serving: Sequence[Server], database_size: int) -> list[Problem]:
    """Return why a server cannot take the cluster's data. Its old data stays on the same disk."""
    problems = check_lasting(server.name, server.volatile)
    # The start defragments the database into a second file. etcd allocates the current file of its WAL and the next one.
    lack_of_space = _check_space(server, 2 * database_size + 2 * SEGMENT)
    if lack_of_space:
        problems.append(lack_of_space)
    # A reinstalled host may have got another release. A version that is unknown is not compared.
    releases = {release_of(other.version.removeprefix("v")) for other in serving if other.version}
    if server.version and releases and release_of(server.version.removeprefix("v")) not in releases:
        name = server.settings.distribution.name
        summary = f"It has {name} {server.version}, but the cluster runs {serving[0].version}."
        remedy = f"Install {name} {serving[0].version} on it, without starting it."
        problems.append(Problem("etcd-version-mismatch", server.name, summary, remedy))
    return problems


def describe_emptied(server: Server, copies: Copies) -> Problem:
    """Return the finding for a server in whose data no write of a client was found."""
    # Its files may be too damaged to show any write.
    if server.has_data:
        damage: list[str] = []
        for copy in copies.members:
            if server in copy.servers:
                damage += copy.inspection.damage
        if damage and not server.is_serving:
            return Problem("data-damaged", server.name, lines(*damage))
    summary = "It has none of the cluster's data."
    if server.has_sqlite:
        summary += " It has a separate cluster in SQLite, whose objects will not be in this one."
    elif not server.settings.join_url:
        summary += " It has no `server` setting either, so a start would bootstrap a second cluster."
    return Problem("member-emptied", server.name, summary)


def describe_stopped(server: Server) -> Problem:
    summary = f"{server.settings.unit} is {server.unit_state}. Its data is intact."
    for cause in server.logged_causes:
        summary = lines(summary, cause.describe(), f"That may happen again. {cause.advise(server.settings.unit)}")
    return Problem("member-stopped", server.name, summary)


def describe_not_serving(server: Server, cut_off: Sequence[str]) -> Problem:
    """`cut_off` are the servers that cannot connect to its peer port, although it listens."""
    if cut_off:
        summary = f"etcd listens at {server.peer_url}, but {', '.join(cut_off)} cannot connect to it."
        return Problem("peer-port-blocked", server.name, summary, "Open that port between the servers.")
    summary = f"{server.settings.unit} is {server.unit_state} and its data is intact, but etcd does not serve."
    summary = lines(summary, *(cause.describe() for cause in server.logged_causes))
    remedies = [cause.advise(server.settings.unit) for cause in server.logged_causes]
    return Problem("member-not-serving", server.name, summary, lines(*remedies, _advise_waiting(server)))


def describe_joining(server: Server) -> Problem:
    summary = f"{server.settings.unit} is {server.unit_state}, so it may be trying to join the cluster. That can take minutes."
    return Problem("member-not-serving", server.name, summary, _advise_waiting(server))


def _advise_waiting(server: Server) -> str:
    return lines(
        "If it has just started, wait and run this command again. Otherwise its log has the cause:",
        *map(command, server.settings.log_commands),
    )


def describe_unready(server: Server) -> str:
    unit = server.settings.unit
    log = server.settings.log_commands[0]
    return f"{server.name}: etcd serves, but {unit} is {server.unit_state}. If that lasts, run `{log}`."


def describe_expired(server: Server) -> Problem:
    return Problem("certificate-expired", server.name, "etcd's certificates have expired.")


def describe_leftovers(server: Server) -> Problem:
    summary = f"Settings that only its join needed are left in {', '.join(server.settings.leftovers)}."
    return Problem("recovery-leftover", server.name, summary)


def describe_token_drop_in(server: Server) -> str:
    """Return a note if a server can start only with Requorum's drop-in for the token; otherwise empty."""
    settings = server.settings
    if not settings.needs_token_drop_in or "token-file" not in settings.own_drop_ins:
        return ""
    return (
        f"{server.name}: Its own settings do not have the cluster's token, so it depends on "
        f"{settings.own_drop_ins['token-file']}. Correct them, and a later plan removes that file."
    )


def describe_nospace(database_size: int) -> Problem:
    summary = f"The NOSPACE alarm is raised, so etcd refuses writes. The database has {size(database_size)}."
    return Problem("alarm-nospace", "", summary)


def describe_missing_token(server: Server) -> Problem:
    settings = server.settings
    summary = "No server has the token with which the cluster's certificates in this data are encrypted."
    remedy = (
        f"Put that token into {settings.token_copy} on one server, readable only by root. "
        f"It was in {settings.server_dir}/token when the data was written."
    )
    return Problem("token-mismatch", "", summary, remedy)


def describe_no_data(survey: Survey) -> Problem:
    settings = [server.settings for server in survey.servers.values()]
    searched = [f"{own.server_dir}/db/snapshots" for own in settings] + [own.snapshot_dir for own in settings]
    places = " or ".join(dict.fromkeys(filter(None, searched)))
    remedy = lines(
        "Do not start any server.",
        advise_rancher(survey, restores=True),
        describe_uploads(survey),
        "Copy a snapshot to this machine, and run:",
        command(invocation.command("plan", restore="SNAPSHOT")),
    )
    return Problem(
        "no-usable-data", "", f"No surveyed server has usable data, or a snapshot of its own in {places}.", remedy
    )


def describe_uploads(survey: Survey) -> str:
    """Return where the servers upload their snapshots; empty if they do not."""
    locations = dict.fromkeys(filter(None, (server.settings.s3_location for server in survey.servers.values())))
    return (
        f"Snapshots are also uploaded to {' and '.join(locations)}, where Requorum has not looked." if locations else ""
    )
