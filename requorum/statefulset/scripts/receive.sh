#!/bin/sh
# Write the input to a file, which gets its name only if it has the right checksum.
# Usage: receive.sh FILE SIZE SHA256
set -eu
mkdir -p "$(dirname "$1")"
head -c "$2" > "$1.part"
sum=$(sha256sum < "$1.part")
if [ "${sum%% *}" != "$3" ]; then
    rm -f "$1.part"
    echo "$1 has arrived with a wrong checksum" >&2
    exit 1
fi
mv "$1.part" "$1"
