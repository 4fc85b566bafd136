# shellcheck shell=bash
# Print the Compose files in the usual places that name an image of etcd. Only a container would show where its project is.
timeout 3 find -H /opt/ /srv/ /root /home /etc/ /data /usr/local /var/www -xdev -maxdepth 4 -name '.*' -prune -o \
    -type f -size -256k \( -name '*compose*.yml' -o -name '*compose*.yaml' \) \
    -exec grep -lsE '^[^#]*image: *[^#]*etcd' {} + 2> /dev/null | sort | head -n 10
