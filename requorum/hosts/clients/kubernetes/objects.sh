# shellcheck shell=bash
# List the objects of one type in an API server's watch cache or in etcd, for objects.py.
#
# Both listings have the line "! REVISION", and a line "NAME REVISION" for each object.
# The cache needs api.sh. etcd needs `ctl`, `page_keys`, and the keys at which pages begin in `bounds`.

set -o pipefail
# Both sides must sort alike, and keys must compare as they do in etcd.
export LC_ALL=C
: "${page_keys=}"
bounds=()

# Reduce a listing to "TYPE REVISION COUNT HASH".
summarize_objects() {
    local type=$1 summary
    # The revision and the count bypass sha256sum through standard error.
    if ! summary=$({
        sort -S 32M | awk '
            $1 == "!" {revision = $2; next}
            {count++; print}
            END {print revision, count + 0 > "/dev/stderr"}' | sha256sum
    } 2>&1); then
        echo "$summary" >&2
        return 1
    fi
    # shellcheck disable=SC2086  # Splitting the words joins the two lines.
    echo "$type" ${summary%% -}
}

summarize_cached_objects() {
    local type=$1 path=$2
    local only_metadata='Accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1'
    # resourceVersion=0 reads from the cache.
    PATIENCE=60 request "$path?resourceVersion=0" -f -H "$only_metadata" |
        list_objects_in_json | summarize_objects "$type"
}

# A list is one line of JSON. Split at braces, each object's metadata begins a line, with its fields
# in a fixed order. Split at quotes, every fourth piece is a field's name, and its value is two further.
list_objects_in_json() {
    tr '{' '\n' | awk -F '"' '
        $2 == "resourceVersion" && !listed++ {print "!", $4}
        $2 == "name" {
            space = ""
            uid = ""
            for (i = 6; i <= 22 && i <= NF; i += 4) {
                if ($i == "namespace") space = $(i + 2) "/"
                if ($i == "uid") uid = $(i + 2)
                # Labels may have these names too. Real metadata has a uid before its version.
                if ($i == "resourceVersion" && uid != "") {
                    print space $4, $(i + 2)
                    break
                }
            }
        }'
}

# The revision 0 stands for the current one.
summarize_stored_objects() {
    local type=$1 directory=$2 revision=$3
    list_stored_objects "$directory" "$revision" | summarize_objects "$type"
}

list_stored_objects() {
    local directory=$1 revision=$2 last_listed='' to
    # "0" is the character after "/", so this range is the whole directory.
    local from=$directory/ end=${directory}0
    for to in "${bounds[@]}" "$end"; do
        # The bounds are those of the whole database. Only those ahead, in this directory, matter.
        [[ $to == "$directory"/?* || $to == "$end" ]] || continue
        [[ $from < $to ]] || continue
        list_stored_range "$from" "$to" || return
        from=$to
    done
    echo "! $revision"
}

# It updates `revision` and `last_listed` of its caller.
list_stored_range() {
    local from=$1 to=$2 page
    while true; do
        page=$(PATIENCE=60s ctl get "$from" "$to" --keys-only --limit="$page_keys" \
            --rev="$revision" -w fields) || return
        # All later pages must be of the same revision as the first.
        if [ "$revision" = 0 ]; then
            revision=$(sed -n 's/^"Revision" : //p' <<< "$page")
        fi
        awk -F '"' -v listed="$last_listed" -v skip="${#directory}" '
            $2 == "Key" {key = $4}
            $2 == "ModRevision" && key != listed {print substr(key, skip + 2), substr($3, 4)}
        ' <<< "$page"
        [[ $page = *'"More" : true'* ]] || return 0
        # The next page begins with this one's last key, which must not be listed twice.
        from=$(awk -F '"' '$2 == "Key" {key = $4} END {print key}' <<< "$page")
        last_listed=$from
    done
}
