"""The definition of a member that supervisord runs."""

from requorum.etcd.config.model import URL_SETTINGS
from tests.unit.etcd.units import unit
from tests.unit.hosts.launchers.facts.discoveries import SYSTEM

SETTINGS = {
    **dict.fromkeys(URL_SETTINGS, "http://127.0.0.1:1"),
    **dict.fromkeys(("wal-dir", "force-new-cluster"), ""),
    "name": "m1",
    "data-dir": "/data",
    "user": "root",
    "program": "/opt/kv/etcd",
}
"""They are given, so that these tests do not depend on what can be observed."""
SUPERVISOR = {
    f"{SYSTEM}/supervisor.service": unit("ExecStart=/opt/py/bin/supervisord -n -c /srv/sv/main.conf"),
    "/srv/sv/main.conf": "[unix_http_server]\n[rpcinterface:supervisor]\n[supervisorctl]\n"
    "[supervisord]\nchildlogdir=/var/log/sv ; a comment\n[include]\nfiles = conf.d/*.ini\n",
    "/srv/sv/conf.d/a.ini": "[program:etcd-backup]\ncommand=etcdctl snapshot save a\n[group:db]\nprograms=web, kv\n",
    "/srv/sv/conf.d/kv.ini": "[program:kv]\ncommand=./run.sh\ndirectory=/opt/kv\nstdout_logfile=%(here)s/%(program_name)s.log\n",
    "/opt/kv/run.sh": "#!/bin/sh\n./etcd --data-dir /data\n",
    "/var/log/sv/kv-stderr---supervisor-x1.log": "",
}
