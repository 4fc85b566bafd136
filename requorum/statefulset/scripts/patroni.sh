#!/bin/sh
# Ask Patroni's nodes for their state. Print each node's number and its response in base64.
# The first line of the input has a word NUMBER=URL for each node. The second has the command for bash, in base64.
# The list of nodes is split into words, but the brackets of an IPv6 address must not act as a glob.
set -f
read -r nodes
read -r for_bash
if ! command -v wget > /dev/null; then
    command -v bash > /dev/null || exit 0
    exec bash -c "$(echo "$for_bash" | base64 -d)" < /dev/null
fi

# The request has no credentials, and etcd's pods need not know Patroni's CA.
unset http_proxy https_proxy
for node in $nodes; do
    timeout 4 wget -q --no-check-certificate -O - "${node#*=}" 2> /dev/null |
        head -c 65536 > "$WORK/patroni-${node%%=*}" &
done
wait
for node in $nodes; do
    # wget prints only the body, and `parse_states` looks for it after the empty line that ends HTTP's headers.
    echo "${node%%=*} $(printf '\r\n\r\n' | cat - "$WORK/patroni-${node%%=*}" | base64 | tr -d '\n')"
done
