# shellcheck shell=bash
# Copy the files of a directory, compare them with the originals, and hash them.
#
# The functions need pipefail. Their argument `leave_out` is a glob for the top-level entries that
# are not copied. The fence is left out too.

: "${etcd_fence=}" "${sums_name=}"

# Errors go to the standard output, where the caller looks for a full disk.
copy_files() {
    local source=$1 copy=$2 leave_out=$3
    (
        cd "$source" || exit
        find . -mindepth 1 -maxdepth 1 \
            ! -name "$leave_out" ! -name "${etcd_fence##*/}" -print0 |
            xargs -0 -r cp -a --reflink=auto --sparse=always -t "$copy"
    ) && resolve_links "$source" "$copy"
} 2>&1

# Replace each symlink that leaves the tree by a copy of its target.
resolve_links() {
    local source=$1 copy=$2
    local root copy_root link has_copied
    root=$(readlink -f "$source") || return 1
    copy_root=$(readlink -f "$copy") || return 1
    # A copied target may contain such symlinks too.
    for _ in 1 2 3 4; do
        has_copied=''
        while IFS= read -r -d '' link; do
            resolve_link "$link" "$root" "$copy_root" || return 1
        done < <(cd "$copy" && find . -type l -print0)
        [ -n "$has_copied" ] || break
    done
}

# Handle one symlink of the copy, and set `has_copied` if its target has replaced it.
resolve_link() {
    local link=$1 root=$2 copy_root=$3
    local original=$root/${link#./} target copied_target
    # A dangling symlink, or one to a device or a socket, has nothing to copy.
    target=$(readlink -e "$original") || return 0
    [[ -f $target || -d $target ]] || return 0
    # The root directory becomes empty, so that every path is below it.
    target=${target%/}

    # An absolute symlink to a file of the tree would still lead to the original.
    if [[ -f $target && $target == "$root"/* && $(readlink "$original") == /* ]]; then
        copied_target=$copy_root${target#"$root"}
        if [ -f "$copied_target" ]; then
            ln -sfrT "$copied_target" "$copy_root/$link" || return 1
        fi
    fi
    # A target within the tree is copied with the tree.
    [[ $target/ != "$root"/* ]] || return 0
    # Copying a parent of the symlink, or a parent of the copy, would recurse forever.
    [[ $(readlink -f "$(dirname "$original")")/ != "$target"/* ]] || return 0
    [[ $copy_root/ != "$target"/* ]] || return 0

    rm -f "$copy_root/$link" || return 1
    cp -a --reflink=auto --sparse=always -T "$target" "$copy_root/$link" || return 1
    has_copied=yes
}

# List the files that a tree has in the copy's directories, which may be symlinks in the original.
# The WAL and temporary files are left out, because a running etcd may change them.
list_compared_files() {
    local tree=$1 copy=$2 leave_out=$3
    (cd "$copy" && find . -type d -printf '%p/\0') | (
        cd "$tree" || exit
        # shellcheck disable=SC2016  # The inner shell expands these variables.
        leave_out=$leave_out xargs -0 -r sh -c '
            find "$@" -maxdepth 1 -type f ! -name "*.wal" ! -name "*.tmp" \
                ! -path "./$leave_out" ! -path "./${etcd_fence##*/}" -print0' find
    )
}

# Compare the copy with the original by content, except for one file that is already verified.
is_copy_equal() {
    local source=$1 copy=$2 leave_out=$3 verified=$4
    # With /dev/null, the list is never empty.
    local file small=(/dev/null)
    while IFS= read -r -d '' file; do
        case $file in
            "./$verified") ;;
            */snap/*) cmp -s "$source/$file" "$copy/$file" || return 1 ;;
            *) small+=("$file") ;;
        esac
    done < <(
        for tree in "$source" "$copy"; do
            list_compared_files "$tree" "$copy" "$leave_out"
        done | sort -zu
    )
    # Hashing is slower than cmp, but takes only one process for many small files.
    [ "$(sums_in "$source" "${small[@]}")" = "$(sums_in "$copy" "${small[@]}")" ]
}

sums_in() {
    local tree=$1
    shift
    cd "$tree" && printf '%s\0' "$@" | xargs -0 sha256sum 2>&1
}

# Hash the files below the current directory, in sha256sum's format. The arguments are tests of find.
all_sums() {
    local files=(. -type f ! -name "$sums_name" "$@")
    # openssl hashes large files five times faster, but it escapes unusual names differently.
    local large=(-size +1024k ! -path '*[!A-Za-z0-9._/-]*')
    type -P openssl > /dev/null || large=(-false)
    find "${files[@]}" ! \( "${large[@]}" \) -print0 | xargs -0 -r sha256sum || return
    find "${files[@]}" "${large[@]}" -print0 |
        xargs -0 -r openssl dgst -sha256 -r | sed 's/ [*]/  /'
}
