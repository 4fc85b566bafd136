"""Units as distributions, installers and operators write them. All describe the same member."""

from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.unit import UnitSource

VENDOR = "/lib/systemd/system/etcd.service"
OWN = "/etc/systemd/system/etcd.service"
DROP_IN = "/etc/systemd/system/etcd.service.d/override.conf"
LATE_DROP_IN = "/etc/systemd/system/etcd.service.d/tls.conf"
CONF, DEFAULT, ENV = "/etc/etcd/etcd.conf", "/etc/default/etcd", "/etc/etcd.env"
YAML, SCRIPT = "/etc/etcd/etcd.yml", "/usr/local/bin/run-etcd"

CLUSTER = "m1=https://192.0.2.1:2380,m2=https://192.0.2.2:2380"
SETTINGS = {
    "name": "m1",
    "data-dir": "/var/lib/etcd",
    "initial-advertise-peer-urls": "https://192.0.2.1:2380",
    "advertise-client-urls": "https://192.0.2.1:2379",
    "initial-cluster": CLUSTER,
    "peer-cert-file": "/pki/peer.crt",
}


def variables(template: str = "{}={}\n", *, without: str = "") -> str:
    names = {name: "ETCD_" + name.upper().replace("-", "_") for name in SETTINGS if name != without}
    return "".join(template.format(key, SETTINGS[name]) for name, key in names.items())


def flags(template: str = " --{}={}") -> str:
    return "".join(template.format(*pair) for pair in SETTINGS.items())


def unit(*lines: str) -> str:
    return "[Unit]\nDescription=etcd\n\n[Service]\n" + "".join(f"{line}\n" for line in lines)


YAML_TEXT = f"""\
# The member's name.
name: 'm1'
data-dir: /var/lib/etcd   # on the SSD
wal-dir:
initial-advertise-peer-urls: https://192.0.2.1:2380
advertise-client-urls: "https://192.0.2.1:2379"
initial-cluster: {CLUSTER}
peer-transport-security:
  # Renewed every year.
  cert-file: /pki/peer.crt
force-new-cluster: false
"""
RUN = "ExecStart=/usr/bin/docker run --rm --name kv --net=host -v /var/lib/etcd:/var/lib/etcd"
IMAGE = "quay.io/coreos/etcd:v3.5.9"
RHEL = (
    r'ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\"${ETCD_NAME}\" '
    r'--data-dir=\"${ETCD_DATA_DIR}\" --initial-cluster=\"${ETCD_INITIAL_CLUSTER}\""'
)
DEBIAN = unit(
    "Environment=DAEMON_ARGS=",
    "Environment=ETCD_NAME=%H",
    "Environment=ETCD_DATA_DIR=/var/lib/etcd/default",
    "EnvironmentFile=-/etc/default/%p",
    "Type=notify",
    "ExecStart=/usr/bin/etcd $DAEMON_ARGS",
)
CONTINUED = " \\\n  --{} {}"

LAYOUTS: dict[str, tuple[str, dict[str, str]]] = {
    "debian": (DEFAULT, {VENDOR: DEBIAN, DEFAULT: variables('{}="{}"\n', without="name")}),
    "debian with arguments": (
        DEFAULT,
        {VENDOR: unit("EnvironmentFile=-/etc/default/%p", "ExecStart=/usr/bin/etcd $DAEMON_ARGS"),
         DEFAULT: f'DAEMON_ARGS="{flags(" --{} {}")}"\n'},
    ),
    "options in a variable": (
        ENV,
        {OWN: unit(f"EnvironmentFile={ENV}", "ExecStart=/opt/bin/etcd $ETCD_OPTS"),
         ENV: f'ETCD_OPTS="--force-new-cluster=false{flags(" --{} {}")}"\n'},
    ),
    "rhel": (CONF, {VENDOR: unit(f"EnvironmentFile=-{CONF}", RHEL), CONF: variables('{}="{}"\n')}),
    "kubespray": (ENV, {OWN: unit(f"EnvironmentFile={ENV}", "ExecStart=/usr/local/bin/etcd"), ENV: variables()}),
    "continued flags": (OWN, {OWN: unit("ExecStart=/usr/local/bin/etcd" + flags(CONTINUED), "Restart=always")}),
    "single dashes": (OWN, {OWN: unit("ExecStart=-/opt/etcd-v3.5.9 -enable-pprof" + flags(" -{}={}"))}),
    "environment": (OWN, {OWN: unit(variables('Environment="{}={}"\n'), "ExecStart=/usr/bin/etcd")}),
    "drop-in": (
        DROP_IN,
        {VENDOR: unit("Environment=ETCD_NAME=old", "ExecStart=/usr/bin/etcd --name=older"),
         DROP_IN: "[Service]\nEnvironment=\nExecStart=\nExecStart=/usr/bin/etcd" + flags() + "\n"},
    ),
    "late drop-in": (
        ENV,
        {VENDOR: unit("ExecStart=/usr/bin/etcd"), LATE_DROP_IN: f"[Service]\nEnvironmentFile=\nEnvironmentFile={ENV}\n",
         ENV: variables() + "ETCD_FORCE_NEW_CLUSTER=false\n"},
    ),
    "flag that does not force": (OWN, {OWN: unit("ExecStart=/usr/bin/etcd --force-new-cluster=false" + flags())}),
    "yaml": (YAML, {OWN: unit("Environment=ETCD_NAME=no", f"ExecStart=/usr/bin/etcd --config-file {YAML}"), YAML: YAML_TEXT}),
    "yaml by variable": (YAML, {VENDOR: DEBIAN, DEFAULT: f"ETCD_CONFIG_FILE={YAML}\n", YAML: YAML_TEXT}),
    "yaml by arguments": (
        YAML,
        {VENDOR: DEBIAN, DEFAULT: f"DAEMON_ARGS=--config-file={YAML}\n",
         YAML: YAML_TEXT.replace("force-new-cluster: false\n", "").rstrip()},
    ),
    "yaml by script": (
        YAML,
        {OWN: unit(f"ExecStart={SCRIPT}"), YAML: YAML_TEXT,
         SCRIPT: '#!/bin/sh\ncd /etc/etcd || exit 1\nexec etcd --config-file=etcd.yml "$@"\n'},
    ),
    "script with flags": (
        SCRIPT,
        {OWN: unit(f"ExecStart={SCRIPT} --log-level=warn"),
         SCRIPT: "#!/usr/bin/env bash\nset -eu\nulimit -n 65536\nexec nice -n -5 etcd" + flags(CONTINUED) + ' "$@" 2>&1\n'},
    ),
    "script that sources": (
        CONF,
        {OWN: unit(f"ExecStart=/bin/bash {SCRIPT}"),
         CONF: variables("{}='{}'\n") + "ETCD_FORCE_NEW_CLUSTER=false\n",
         SCRIPT: f"set -a\nif [ -f {CONF} ]; then\n  . {CONF}\nfi\nexec /usr/bin/etcd\n"},
    ),
    "docker with a file": (ENV, {OWN: unit(f"{RUN} --env-file {ENV} {IMAGE} /usr/local/bin/etcd"), ENV: variables()}),
    "docker with variables": (OWN, {OWN: unit(RUN + variables(" -e {}={}") + f" {IMAGE}")}),
    "docker with flags": (OWN, {OWN: unit(f"{RUN} --entrypoint etcd {IMAGE}" + flags())}),
    "docker with yaml": (
        YAML,
        {OWN: unit(f"{RUN} -v /etc/etcd:/conf:ro {IMAGE} etcd --config-file=/conf/etcd.yml"), YAML: YAML_TEXT},
    ),
    "docker in a script": (
        ENV,
        {OWN: unit("ExecStart=/usr/local/bin/etcd"), ENV: variables(),
         "/usr/local/bin/etcd": f'#!/bin/bash\n/usr/bin/docker run \\\n  --restart=on-failure:5 \\\n  --env-file={ENV} \\\n'
                                f'  --name=kv -v /var/lib/etcd:/var/lib/etcd \\\n'
                                f'  {IMAGE} \\\n  /usr/local/bin/etcd \\\n  "$@"\n'},
    ),
}  # fmt: skip
"""By name: the file that has the settings, and all files."""


def source_of(texts: dict[str, str], version: str = "3.5.16") -> UnitSource:
    paths = tuple(path for path in texts if "/systemd/system/" in path)
    return UnitSource("etcd.service", paths, {"H": "m1"}, version)


def parsed(texts: dict[str, str], version: str = "3.5.16") -> EtcdConfig:
    return source_of(texts, version).parse(texts)
