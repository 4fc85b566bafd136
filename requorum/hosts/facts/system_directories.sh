# shellcheck shell=bash
# Find out whether moving a directory's content would take away something that the host needs.

# Print each system directory that the first argument is or contains, after resolving links.
# Further arguments count as system directories too.
needed_in() {
    local directory place
    local system_directories=(
        /etc /etc/etcd /etc/origin /etc/systemd
        /usr /usr/bin /usr/lib /usr/local /usr/sbin /usr/share
        /var /var/lib /var/lib/requorum /var/cache /var/log /var/spool /var/tmp
        /var/lib/containers /var/lib/docker /var/lib/dpkg /var/lib/kubelet /var/lib/rpm
        /var/lib/systemd /bin /boot /dev /home /lib /lib64 /opt /proc /root /run /sbin /srv /sys /tmp
        /etc/kubernetes /var/lib/containerd
    )
    {
        read -r directory
        directory=${directory%/}
        while read -r place; do
            if [[ $place/ == "$directory"/* ]]; then
                echo "$place"
            fi
        done
    } < <(readlink -m -- "$@" "${system_directories[@]}")
}
