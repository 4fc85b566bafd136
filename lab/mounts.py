"""Command prefixes that give a process a private mount namespace, even in a plain chroot."""

# In a plain chroot `/` is not a mount point, so its propagation cannot be set and systemd-nspawn fails. In that case,
# bind the root below /proc, which is always a mount point, and chroot into it.
_ENTER = """\
mount --make-rslave / 2>/dev/null && exec "$@"
mount --make-private /proc && mount --rbind / /proc/fs && exec chroot /proc/fs sh -c 'mount --make-rslave / && exec "$@"' sh "$@"
exit 1
"""

OWN = ("unshare", "--mount", "--propagation", "unchanged")
"""The start of the command: creates the namespace. Its mounts are private once `ENTER` has run."""
ENTER = ("sh", "-c", _ENTER, "sh")
"""Goes between `OWN` and the command. Later outside mounts propagate in, and none propagate out."""
