"""Reach a member with the etcdctl of its host. Many transactions share one round trip."""

from collections.abc import Callable, Collection, Sequence

from requorum.common.parsing.etcd_log import readable_log
from requorum.common.shell import assign, call, shell_script
from requorum.etcd.api.client import MOST_LEASES, Creation, EtcdClient, Pair, parse_shortest_lease
from requorum.etcd.api.responses import Status, parse_status
from requorum.hosts.facts.shell import CTL
from requorum.remote import Remote, Result, harmless
from requorum.remote.recording import filtered, recorded_errors
from requorum.remote.transactions import (
    HIDDEN_ERROR,
    KNOWN_ERRORS,
    QUOTED_INPUT,
    SECONDS,
    encode_creation,
    encode_lookup,
    encode_range,
    parse_pairs,
    read_failure,
)
from requorum.run.change import ChangeFailedError

_RUN = shell_script("hosts/changes/transactions.sh") + assign(
    txn_seconds=SECONDS, txn_quoted_input=QUOTED_INPUT, txn_known_errors=KNOWN_ERRORS, txn_hidden_error=HIDDEN_ERROR
)
_LEASES = """
ctl lease list < /dev/null 2> /dev/null | grep -E '^(found [0-9]+ leases|-?[0-9a-f]+)$' && exit
while read -r lease; do  # etcd 3.2 cannot list them
  answer=$(ctl lease timetolive -- "$lease" < /dev/null 2>&1) || [[ $answer == *'not found'* ]] || {
    echo "$answer" >&2; exit 1; }
  [[ $answer != *'remaining('[0-9]* ]] || echo "$lease"
done
"""
_TIMES_TO_LIVE = """
leases=$(ctl lease list | tail -n +2; exit "${PIPESTATUS[0]}") || exit 1
[ "$(wc -w <<< "$leases")" -le "$most_leases" ] || exit 1
for lease in $leases; do
  ctl lease timetolive -- "$lease" || exit 1
done
"""
_COMPACT = """compact() {  # returns once this member has removed the records, even those of an earlier compaction
  local output
  output=$(ctl compaction --physical "$1" 2>&1) || [[ $output == *"has been compacted"* ]] || {
    echo "$output" >&2; return 1; }
}"""


class HostClient(EtcdClient):
    def __init__(self, remote: Remote, protect: Callable[[str], str] = str) -> None:
        """`protect` puts further shell code around a script that may block etcd."""
        self._remote = remote
        self._protect = protect

    def read_range(self, start: bytes, end: bytes, revision: int = 0, *, values: bool = True) -> list[Pair]:
        pairs: list[Pair] = []
        limit = 1 << 17
        while True:
            result = self._read(encode_range(start, end, revision, limit, values=values))
            if result.truncated and limit > 1:
                limit = max(1, result.stdout.count('"key":') // 2)
                continue
            page = self._parse(result)
            pairs += page
            if len(page) < limit:
                return pairs
            start = page[-1].key + b"\0"

    def find_existing(self, keys: Sequence[bytes]) -> set[bytes]:
        return {pair.key for pair in self._parse(self._read(encode_lookup(keys)))}

    def find_ended_leases(self, leases: Collection[int]) -> set[int]:
        wanted = set(leases) - {0}
        if not wanted:
            return set()
        listed = "".join(f"{lease:x}\n" for lease in wanted).encode()
        result = self._remote.run(f"#: list the leases\n{CTL}{_LEASES}", seconds=SECONDS + len(wanted), stdin=listed)
        if result.exit != 0:
            raise read_failure(self._remote.name, "a list of leases", result.stderr)
        return wanted - {int(line, 16) for line in result.stdout.splitlines() if " " not in line}

    def create(self, batches: Sequence[Sequence[Pair]]) -> Creation:
        texts = [encode_creation(batch) for batch in batches]
        command = call("run_txns_until_failure", *map(len, texts))
        script = f"#: create the keys that do not exist\n{CTL}{_RUN}{command}"
        seconds = 2 * SECONDS + 5 * len(texts)
        result = self._remote.run(script, seconds=seconds, stdin="".join(texts).encode(), change=True)
        answers = result.stdout.split()
        written = answers.count("SUCCESS")
        if written == len(texts) or "FAILURE" in answers:
            return Creation(written)
        return Creation(written, result.stderr.strip() or "etcdctl gave no answer.")

    def compact(self, seconds: int) -> None:
        commands = """header=$(ctl get --consistency=l requorum/probe -w json) || exit 1
[[ $header =~ '"revision":'([0-9]+) ]] || { echo "etcd did not report its revision." >&2; exit 1; }
compact "${BASH_REMATCH[1]}"
"""
        self._maintain("compact the history", commands, seconds)

    def status(self) -> Status:
        result = self._remote.run(harmless(f"#: read the status\n{CTL}ctl endpoint status -w json"))
        try:
            return parse_status(result.stdout)
        except ValueError:
            raise read_failure(self._remote.name, "the member's status", result.stderr) from None

    def read_shortest_lease(self) -> float | None:
        script = f"#: read the leases\n{CTL}{assign(most_leases=MOST_LEASES)}{_TIMES_TO_LIVE}"
        result = self._remote.run(harmless(script), seconds=SECONDS + MOST_LEASES // 2)
        return parse_shortest_lease(result.stdout) if result.exit == 0 else None

    def move_leader(self, successor: int) -> None:
        self._maintain("hand over the leadership", f"ctl move-leader {successor:x} >&2", 20)

    def wait_for_compaction(self, seconds: int) -> None:
        self._maintain("wait for the compaction", "compact 1", seconds)

    def remove_defragmented_file(self) -> None:
        self._maintain("remove a leftover db.tmp", 'rm -f -- "${etcd_data_dir:?}/member/snap/db.tmp"', 30)

    def defragment(self, seconds: int) -> None:
        self._maintain("defragment the database", "ctl defrag >&2", seconds)

    def _maintain(self, title: str, commands: str, seconds: int) -> None:
        body = self._protect(f"PATIENCE={seconds}s\n{commands}")
        script = f"#: {title}\n{CTL}{_COMPACT}\n{body}"
        result = self._remote.run(filtered(script, recorded_errors), seconds=2 * seconds + 30, change=True)
        if result.exit != 0:
            output = readable_log(recorded_errors(result.stderr))
            raise ChangeFailedError(f"exit {result.exit}: {output.strip()[-2000:]}")

    def _read(self, transaction: str) -> Result:
        script = f"#: read keys\n{CTL}{_RUN}txn {len(transaction)} -w json"
        return self._remote.run(script, seconds=5 * SECONDS, stdin=transaction.encode())

    def _parse(self, result: Result) -> list[Pair]:
        if result.exit != 0:
            raise read_failure(self._remote.name, "the requested keys", result.stderr)
        return parse_pairs(self._remote.name, result.stdout)
