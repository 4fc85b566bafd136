"""The names of common programs around etcd. They apply whether or not Requorum has a launcher for the program."""

import re

SHARED_UNIT = re.compile(
    r"(supervisord?|crond?|atd|sshd?|rc[-.]local|cloud-final|runit|runsvdir|daemontools|s6.*|monit|pm2.*|circusd?|nomad"
    r"|docker|containerd|podman-restart|user|(serial-)?getty)(@.*)?\.service"
)
"""Matches the units that run other things, even if etcd is among them."""
SUPERVISOR = re.compile(r"supervisor|runit|runsvdir|daemontools|s6|pm2|circus")
"""The units that stop their programs with them. That is not so for sshd or cron."""
AUXILIARY = re.compile(
    r"etcd(ctl|utl|[-_]?v?[\d.]*)"
    r"|((docker|podman|dumb)-|my_)?init|tini.*|catatonit|pause|systemd|\(.*\)|s6-.*|runsv(dir)?|supervis(e|ord)"
    r"|su|sudo|runuser|flock|timeout|unshare|docker(-current)?|podman|conmon|runc|crun"
    r"|cat|tee|tail|ts|sed|[gm]?awk|grep|logger|svlogd|multilog|rotatelogs|cronolog|systemd-cat"
)
"""Matches etcd's own programs, init processes, wrappers and log pipes."""
OTHER_PROGRAMS = ("docker", "podman", "supervisord", "supervisorctl", "service")
"""Scripts whose text says nothing about this etcd."""
