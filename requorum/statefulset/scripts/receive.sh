#!/bin/sh
# Write the input to a file, which gets its name only if it has the right checksum.
# Both sides compute that during the transfer. `head` may read ahead, so the sender gives its own only when asked.
# Usage: receive.sh FILE SIZE
set -eu
mkdir -p "$(dirname "$1")"
# tee passes its input on even if it cannot write the file. The added word then spoils the checksum.
sum=$(head -c "$2" | { tee "$1.part" || echo unwritten; } | sha256sum)
echo "checksum?"
read -r expected
if [ "${sum%% *}" != "$expected" ]; then
    rm -f "$1.part"
    echo "$1 has arrived with a wrong checksum" >&2
    exit 1
fi
mv "$1.part" "$1"
