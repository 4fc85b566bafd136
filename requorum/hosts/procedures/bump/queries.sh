# shellcheck shell=bash
# The queries for a sandbox etcd that runs on the copy. They run in the sandbox's directory, and
# need `request`. This file becomes part of `ask`, because only that function reaches the sandbox.

# `read_revision` sets this to the revision that the sandbox serves.
: "${revision=}"

# Succeed if the forced etcd is the only voter. This reads no key, which a CORRUPT alarm prevents.
require_single_voter() {
    local listing members learners voters
    listing=$(request member list) || return 1
    members=$(grep -o '"ID":' <<< "$listing" | wc -l)
    learners=$(grep -o '"isLearner":true' <<< "$listing" | wc -l)
    voters=$((members - learners))
    if [ "$voters" != 1 ]; then
        echo "it lists $voters voters" >&2
        return 1
    fi
}

# The functions below save the error of a request in the file `refusal`.
is_refused_as_compacted() {
    grep -q 'has been compacted' refusal
}

# Print "written KEY", with the key in base64, for each write after a revision.
list_keys_written_after() {
    local base=$1 watch_pid
    if ! request get key --keys-only --rev="$base" > /dev/null 2> refusal; then
        # A compaction in the WAL has removed that history, so there is nothing to list.
        is_refused_as_compacted && return 0
        cat refusal >&2
        return 1
    fi
    # With `launch=exec`, etcdctl replaces the subshell, so that the kill below reaches it.
    # shellcheck disable=SC2034,SC2209  # `request` runs this word as a command.
    exec 9< <(launch=exec; request watch --prefix --rev=$((base + 1)) '' < /dev/null)
    watch_pid=$!
    # A watch never ends by itself, so stop reading at the newest write.
    sed "/\"mod_revision\":${revision}[,}]/q" <&9 |
        grep -o '"key":"[^"]*' |
        sed 's/.*"/written /' || return 1
    # etcd would wait for the watch when it stops.
    kill "$watch_pid"
}

# Print the lines of a `ForcedCopy` about the writes after a revision.
describe_writes() {
    local base=$1 wants_hashes=$2
    echo "served $revision"
    # If the WAL has added nothing to the backup's database, there is nothing to describe.
    [ "$revision" -gt "$base" ] || return 0
    list_keys_written_after "$base" || return 1
    [ -n "$wants_hashes" ] || return 0
    # Either hash may fail, because the keys are then listed instead.
    echo "base_hash $(request endpoint hashkv --rev="$base")"
    # After this compaction, the hash is that of the current keys alone.
    request compact "$revision" > /dev/null
    echo "hash $(request endpoint hashkv)"
}

# Succeed once etcd serves the bumped revision and no older one, and has saved a Raft snapshot.
verify_bumped_revision() {
    local bumped=$1
    local older=$((bumped - 1))
    # Unlike -lt, this also refuses a revision that is not a number.
    if ! [ "$revision" -ge "$bumped" ]; then
        echo "its revision is $revision instead of $bumped" >&2
        return 1
    fi
    # Only this error makes a client that watches from an old revision reload its cache.
    if request get key --keys-only --rev="$older" 2> refusal || ! is_refused_as_compacted; then
        echo "it does not report revision $older as compacted" >&2
        return 1
    fi
    # Without a Raft snapshot, a new member would replay the WAL and never see the bump.
    await_raft_snapshot
}

# The sandbox's time limit ends this loop.
await_raft_snapshot() {
    until grep -q 'saved snapshot' log; do
        sleep 0.01
    done
}
