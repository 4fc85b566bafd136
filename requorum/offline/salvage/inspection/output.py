"""The result of an inspection, for a terminal and as JSON. Neither contains a key's value."""

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

from requorum.common import invocation
from requorum.common.invocation import as_argument
from requorum.common.parsing.urls import without_credentials
from requorum.common.parsing.utf8 import escape, printable
from requorum.common.request import identity_arguments
from requorum.common.text import align, plural, size
from requorum.etcd.bump import OLD_TOKENS, choose_amount, restore_flags
from requorum.etcd.restore import TOKEN_RULE, new_token_flag
from requorum.etcd.storage.backend import read_record, revision_of, serve_image
from requorum.etcd.storage.usage import Consumer
from requorum.offline.backups.database_file import Database
from requorum.offline.salvage.advice import find_unused_output
from requorum.offline.salvage.inputs import describe_unopened
from requorum.offline.salvage.inspection.comparison import Comparison
from requorum.offline.salvage.inspection.member import Inspection
from requorum.offline.salvage.inspection.space import list_keys, list_prefixes
lazy from requorum.etcd.alarms import has_room, suggest_quota, warn_of_quota

Row = tuple[str, str | list[str]]
"""A label, with prose or with lines that are not wrapped."""

_STARTS = {
    "yes": "Yes, etcd would start from these files.",
    "no": "No, etcd cannot use this data as it is.",
    "unsafe": "Do not start etcd on these files. It may start, and lose writes.",
    "after-restore": "Yes, after a restore.",
}


class Step(NamedTuple):
    text: str
    commands: Sequence[str] = ()


def describe(inputs: Sequence[Inspection], comparison: Comparison, advice: Sequence[Row]) -> str:
    """Return one screen: the newest input in detail, and a line for each if there are several."""
    rows: list[Row] = []
    if not comparison.needs_choice:
        rows += _contents(_choose_shown(inputs, comparison), is_alone=len(inputs) == 1)
    if len(inputs) > 1:
        rows += _overview(inputs, comparison)
    else:
        rows.append(("starts", _STARTS[inputs[0].starts]))
    for inspection in inputs:
        where = f"{inspection.source.label}: " if len(inputs) > 1 else ""
        rows += [("note", where + text) for text in inspection.notes] + [
            ("damage", where + text) for text in inspection.damage
        ]
    rows += [("damage", text) for text in describe_unopened(inspection.source for inspection in inputs)]
    rows += [("DAMAGED" if has_damage(inputs) else "INTACT", conclude(inputs)), *advice]
    return lay_out(rows)


def lay_out(rows: Iterable[Row]) -> str:
    """Return each text after its label. Nothing in a text can begin a line or control the terminal."""
    output = []
    for label, text in rows:
        if isinstance(text, str):
            lines = textwrap.wrap(printable(text), 70, break_long_words=False, break_on_hyphens=False)
        else:
            lines = list(map(printable, text))
        output += [f"{'' if number else label:9} {line}" for number, line in enumerate(lines)]
    return "\n".join(output)


def has_damage(inputs: Sequence[Inspection]) -> bool:
    return any(inspection.damage or inspection.source.unopened for inspection in inputs)


def conclude(inputs: Sequence[Inspection]) -> str:
    if damaged := sum(bool(inspection.damage) for inspection in inputs):
        where = f" in {damaged} of {len(inputs)} inputs" if len(inputs) > 1 else ""
        return f"Damage was found{where}. Nothing was changed."
    if has_damage(inputs):
        return "Damage was found only in what was left out. Nothing was changed."
    if all(inspection.database.has_checksum for inspection in inputs):
        return "Every record is readable, and the checksum matches."
    return "Every record is readable. A member's database has no checksum, so a damaged value may go unnoticed."


def advise(
    inputs: Sequence[Inspection], comparison: Comparison, identities: Sequence[str], *, can_rescue: bool = False
) -> tuple[str, list[str]]:
    def salvage(*more: str) -> str:
        paths = dict.fromkeys(inspection.source.given for inspection in inputs)
        keys = identity_arguments(identities)
        return invocation.subcommand(
            invocation.join(["salvage", *map(as_argument, paths), *more, *keys, "-o", str(find_unused_output())])
        )

    if comparison.needs_choice:
        labels = [history.newest.source.label for history in comparison.choices if history.has_database]
        commands = [salvage(f"--prefer={label}") for label in labels]
        return "Choose the history to keep, and make a snapshot of it:", commands
    if (disagreement := comparison.disagreement) and not disagreement.outvoted:
        commands = [salvage(f"--prefer={label}") for label in disagreement.involved]
        return "Choose whose keys to keep, and make a snapshot:", commands
    if can_rescue:
        flags = ["--rescue"] * any(inspection.may_have_lost_keys and inspection.damage for inspection in inputs)
        return "Rescue the keys. Add any other members' data and backups that you have:", [salvage(*flags)]
    if all(
        inspection.database.damage and not any(part.needs_no_base for part in inspection.stretches)
        for inspection in inputs
    ):
        text = "Too little is readable for a salvage. Add another member's data or an older snapshot:"
        return text, [salvage("OTHER_COPY")]
    if any(inspection.damage for inspection in inputs):
        return "Make a snapshot of what is readable. Add any other copies that you have:", [salvage()]
    if alarms := _alarms(_choose_shown(inputs, comparison)):
        repair = "restart its members one at a time with a larger `quota-backend-bytes`"
        if "CORRUPT" in alarms:
            repair = "inspect copies of all members together, replace the member whose data differs"
        text = (
            f"The alarm makes etcd refuse writes, and a restore keeps it. If the cluster still has quorum, {repair}, "
            "and then run `etcdctl alarm disarm`. For k3s, RKE2 and Talos, see docs/guides/k3s.md instead. "
            "Without quorum, make a snapshot without the alarm:"
        )
        return text, [salvage()]
    if len(inputs) == 1 and inputs[0].database.has_checksum and inputs[0].source.database == inputs[0].source.given:
        command = ["etcdutl", "snapshot", "restore", as_argument(inputs[0].source.given), "--data-dir", "restored.etcd"]
        command += [new_token_flag(), *restore_flags(_choose_bump(inputs[0]))]
        text = (
            "Clients need a revision bump. For tools that cannot make one, use `salvage --bump` first. "
            f"Restore it with your distribution's command, or with the following one. {TOKEN_RULE}"
        )
        summary = inputs[0].database.summary
        if summary and summary.auth_enabled:
            text = f"{OLD_TOKENS} {text}"
        return text, [invocation.join(command)]
    return "To make a snapshot that etcd can restore:", [salvage()]


def _choose_bump(snapshot: Inspection) -> int:
    """Return the amount for `snapshot restore`, which adds it to the revision of the last record."""
    image = snapshot.database.image
    record = serve_image(read_record(b"\xff" * 17), image) if image else None
    last_record = revision_of(record[1])[0] if record else 1
    return choose_amount(last_record, snapshot.highest_revision, datetime.now(UTC))


def warn_of_divergence(inputs: Sequence[Inspection]) -> str:
    """Return a warning if any input has the CORRUPT alarm. Every member stores the alarm, whichever one has diverged."""
    if not any("CORRUPT" in _alarms(inspection) for inspection in inputs):
        return ""
    cause = "etcd raised the CORRUPT alarm because its members had different data."
    if len(inputs) == 1:
        return (
            f"{cause} This copy may be the one that diverged, and a snapshot of it would keep the wrong data. "
            "First inspect it together with the other members' files."
        )
    return (
        f"{cause} A copy can be readable and still be the one that diverged. "
        "If any member's files are missing here, add them before you make a snapshot."
    )


def advise_on_quota(inputs: Sequence[Inspection], comparison: Comparison) -> Iterator[Step]:
    """Yield what keeps a NOSPACE alarm from returning after a salvage. The files do not record the quota."""
    shown = _choose_shown(inputs, comparison)
    db = shown.database.summary
    usage = shown.database.usage
    if db is None or usage is None or "NOSPACE" not in _alarms(shown):
        return
    quota = suggest_quota(db.size)
    yield Step(
        f"Restore it as that command says. Keep your quota if it is at least {size(quota)}; etcd's default is 2 GiB. "
        f"Otherwise, start etcd with `--quota-backend-bytes={quota}` or more. {warn_of_quota(quota)}".rstrip()
    )
    if not has_room(usage.size, db.size):
        yield Step("The live keys take most of the database, so a compaction would free little.")
        return
    yield Step(
        f"If the old quota is well above {size(usage.size)}, you can keep it and drop the history instead. "
        "To do so, add `--bump` to the salvage, which also raises the revision."
    )


def as_json(inspection: Inspection) -> dict[str, Any]:
    """Return the fields of one input, as docs/reference/automation.md lists them."""
    db, usage = inspection.database.summary, inspection.database.usage
    return {
        "path": inspection.source.label,
        "kind": inspection.source.kind,
        "cluster_id": _hex(inspection.cluster_id),
        "member_id": _hex(inspection.member_id),
        "etcd_version": inspection.database.etcd_version,
        "members": [
            {
                "id": _hex(member.id),
                "name": member.name,
                "peer_urls": list(map(without_credentials, member.peer_urls)),
                "is_learner": member.is_learner,
            }
            for member in inspection.members
        ],
        "revision": inspection.revision,
        "compact_revision": db and db.compact_revision,
        "keys": usage and usage.keys,
        "database_bytes": inspection.database.size,
        "prefixes": [
            {"prefix": escape(prefix.text), "keys": prefix.keys, "bytes": prefix.size}
            for prefix in (usage.largest if usage else ())
        ],
        "space": _space_as_json(inspection.database),
        "alarms": _alarms(inspection),
        "last_term": inspection.last[0] or None,
        "last_index": inspection.last[1] or None,
        "unapplied_writes": db and inspection.unapplied_writes,
        "starts": inspection.starts,
        "damage": inspection.damage,
        "notes": inspection.notes,
    }


def _space_as_json(database: Database) -> dict[str, Any] | None:
    if database.usage is None or database.space is None:
        return None
    return {
        "live_bytes": database.space.live,
        "history_bytes": database.space.history,
        "free_bytes": database.space.free,
        "compacted_bytes": database.usage.size,
        "largest_keys": [
            {"key": escape(key.text), "is_deleted": not key.live_keys, **_figures_of(key)}
            for key in database.usage.largest_keys
        ],
        "largest_prefixes": [
            {"prefix": escape(prefix.text), "keys": prefix.live_keys, **_figures_of(prefix)}
            for prefix in database.usage.largest_prefixes
        ],
    }


def _figures_of(consumer: Consumer) -> dict[str, int]:
    return {"revisions": consumer.revisions, "bytes": consumer.size, "history_bytes": consumer.history_size}


def _choose_shown(inputs: Sequence[Inspection], comparison: Comparison) -> Inspection:
    """Return the newest input whose keys are readable, if there is one."""
    return min([*comparison.newest, *inputs], key=lambda inspection: inspection.database.usage is None)


def _contents(inspection: Inspection, *, is_alone: bool) -> Iterator[Row]:
    database, db, usage = inspection.database, inspection.database.summary, inspection.database.usage
    yield "data" if inspection.source.kind == "member" else inspection.source.kind, [inspection.source.label]
    version = f", etcd {database.etcd_version}" if database.etcd_version else ""
    login = ", authentication enabled" if db and db.auth_enabled else ""
    yield "cluster", (_hex(inspection.cluster_id) or "ID unknown without a WAL") + version + login
    members = [
        (
            member.name,
            _hex(member.id),
            without_credentials(",".join(member.peer_urls))
            + " (learner)" * member.is_learner
            + " (this one)" * (member.id == inspection.member_id),
        )
        for member in inspection.members
    ]
    yield "members", align(members) or "unknown"
    if db:
        compacted = f", compacted at {db.compact_revision}" if db.compact_revision else ""
        writes = inspection.unapplied_writes
        later = f", and {plural(writes, 'later write', grouped=True)} in the WAL" if writes else ""
        yield "revision", f"{db.revision}{compacted}{later}"
    else:
        yield "revision", "unknown"
    yield "keys", f"{usage.keys:,} in a database of {size(database.size)}" if usage else "unknown"
    # Damage or a comparison needs the rest of the screen.
    is_detailed = bool(_alarms(inspection)) or (is_alone and not inspection.damage)
    if usage and database.space and is_detailed:
        live, history, free = map(size, database.space)
        yield "space", f"{live} live keys, {history} history, {free} free pages"
        yield "", f"about {size(usage.size)} after compaction and defragmentation"
        yield "largest", list_keys(usage.largest_keys)
    if usage:
        yield "prefixes", list_prefixes(usage.largest_prefixes)
    if inspection.stretches:
        ranges = ", ".join(f"{part.first} to {part.last}" for part in inspection.stretches[:3])
        state = f", committed up to {inspection.log.commit}" if inspection.log else " are readable"
        yield "WAL", f"entries {ranges}{' and others' * (len(inspection.stretches) > 3)}{state}"
    yield "alarms", ", ".join(_alarms(inspection))


def _overview(inputs: Sequence[Inspection], comparison: Comparison) -> Iterator[Row]:
    rows = [("PATH", "MEMBER", "REVISION", "KEYS", "TERM/INDEX", "STARTS")]
    for inspection in inputs:
        name = next((member.name for member in inspection.members if member.id == inspection.member_id), "") or _hex(
            inspection.member_id
        )
        keys = f"{inspection.database.usage.keys:,}" if inspection.database.usage else "-"
        position = "/".join(str(number or "-") for number in inspection.last)
        rows.append(
            (inspection.source.label, name or "-", str(inspection.revision or "-"), keys, position, inspection.starts)
        )
    yield "inputs", align(rows)
    if comparison.is_shared:
        yield "history", "They share one history."
    else:
        unknown = "These have too little in common to tell whether they share a history:"
        yield "history", unknown if comparison.is_shared is None else "Their histories differ, so none is the newest:"
        for number, group in enumerate(comparison.histories, 1):
            cluster = _hex(max(inspection.cluster_id for inspection in group))
            yield "", f"{number}. {_labels(group)}" + f" (cluster {cluster})" * bool(cluster)
    if comparison.disagreement:
        yield "differ", comparison.disagreement.describe()
    yield "newest", _labels(comparison.newest) + " (equally new)" * (len(comparison.newest) > 1)


def _alarms(inspection: Inspection) -> list[str]:
    return sorted({alarm.kind for alarm in inspection.database.summary.alarms}) if inspection.database.summary else []


def _labels(inputs: Sequence[Inspection]) -> str:
    return ", ".join(inspection.source.label for inspection in inputs)


def _hex(identifier: int) -> str:
    return f"{identifier:x}" if identifier else ""
