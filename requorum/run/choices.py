"""Say what a choice between histories would lose, in the same words for hosts and for pods."""

from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.text import name_some, plural
from requorum.common.wording import rerun_with
from requorum.etcd.storage.key_loss import KeyLoss, KeySample
from requorum.etcd.storage.wal.fork import Writes

_NAME_BYTES = 120


def describe_choice(kept: str, other: str, loss: KeyLoss, *, may_hide_deletions: bool = False) -> str:
    """Return a list item about what is lost of `other` if the data of `kept` is chosen.

    Args:
        may_hide_deletions: The comparison cannot tell whether `other` has deleted the keys that only `kept` has.
            They are then named even beside other losses.
    """
    loses = f"Keeping {kept} may lose" if loss.doubt else f"Keeping {kept} loses"
    sentences = []
    if loss.only_discarded.count:
        sentences.append(f"{loses} {_count(loss.only_discarded)} that only {other} has: {_name(loss.only_discarded)}.")
    if loss.changed.count:
        sentences.append(
            f"{loses} what {other} has in {_count(loss.changed)} with another value: {_name(loss.changed)}."
        )
    if loss.deleted.count:
        sentences.append(f"{loses} the deletion of {_count(loss.deleted)} on {other}: {_name(loss.deleted)}.")
    names_kept_keys = may_hide_deletions or not sentences
    if not sentences:
        # Only a comparison that leaves no doubt establishes that no key is lost.
        what = "data" if loss.doubt else "no key"
        sentences.append(f"{loses} {what} of {other}.")
    # A deletion is a write too, and this choice would bring the deleted keys back.
    if loss.only_kept.count and names_kept_keys:
        sentences.append(f"{other} has deleted or never had {_count(loss.only_kept)}: {_name(loss.only_kept)}.")
    return " ".join(["-", *sentences, loss.doubt]).rstrip()


def describe_empty_survivor(named: str, advised: Decisions) -> Problem:
    """Return the refusal of a survivor that has none of the data."""
    summary = f"{named} is named as the survivor, but it has none of the cluster's data."
    remedy = f"To keep the data of {advised.survivor}, {rerun_with(advised)}."
    return Problem("survivor-not-eligible", "", summary, remedy, advised, Evidence.OPERATOR_REQUEST)


def describe_writes(kept: str, other: str, writes: Writes) -> str:
    """Return a list item about the writes in the WAL of `other` that are lost if the data of `kept` is chosen."""
    count = plural(writes.count, "write", grouped=True)
    keys = f", to {_count(writes.keys)}: {_name(writes.keys)}" if writes.keys.count else ""
    return f"- Keeping {kept} loses {count} that only the WAL of {other} has{keys}."


def describe_keyless(kept: str, other: str, lacking: str) -> str:
    """Return a list item about the result of `keyless.find_lacking`; empty if that is."""
    if not lacking:
        return ""
    return f"- Keeping {kept} loses {lacking} that only {other} has."


def _count(keys: KeySample) -> str:
    return plural(keys.count, "key", grouped=True)


def _name(keys: KeySample) -> str:
    # A key can contain any bytes. `repr` escapes them, and the slice removes the b'' around the result.
    names = [repr(key[:_NAME_BYTES])[2:-1] for key in keys.first]
    return name_some(names, total=keys.count, grouped=True)
