"""A host on which programs cannot run from every directory."""

HARDENED = """
for place in /var/lib /usr/local/lib /opt /srv /root /run; do
  mount -n -t tmpfs -o noexec,mode=755 hardened $place || exit
done
mount -n --bind /usr/lib /usr/lib && mount -n -o remount,bind,ro /usr/lib || exit
allow() { mount -n -o remount,exec "$1"; }
leftovers() { find /var/lib /usr/local/lib /opt /srv /root /run -name '*requorum*'; }
"""
"""Shell code for a private mount namespace. Afterwards, no program can be installed until `allow` is called."""
