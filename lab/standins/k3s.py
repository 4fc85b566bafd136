#!/usr/bin/python3 -B
"""A fake k3s that runs a real etcd. It has `--version`, `server` and `etcd-snapshot save`, and rejects all else.

It reproduces this behaviour of k3s as of August 2026:
- a server with a WAL starts on it. Without one, it joins as a learner if `server` and a token are set, bootstraps an
  empty cluster if only `cluster-init` is, and otherwise uses SQLite, which is an empty file here;
- a join fails on a wrong password or CA hash, on another cluster's certificates, and on a member of the same node;
- a removed member writes a tombstone. Its next start moves the data aside and rejoins, or fails without `server`;
- port 2379 serves only gRPC. The JSON gateway is on 127.0.0.1:2382;
- a start clears the member's own NOSPACE alarm, waits while it has another, and fails while etcd refuses writes;
- one server renews the controllers' lock, and exits when it cannot. The others stay active without quorum;
- a reset refuses while `server` is set. A restore moves the data aside before it verifies the snapshot and the token;
- every start and reset writes the agent's token to cred/passwd, and renews expired certificates;
- a start that cannot ask another server reads a temporary copy of the database;
- with `log`, all output goes to that file, and systemd is notified at once;
- a failed join ends with exit code 0, as a reset does.

Unlike k3s, it has no Kubernetes, agent, S3 or scheduled snapshots, and etcd is a child process. Learners are promoted
within a second instead of 15, and are never evicted. Its messages share only their key words with k3s's.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import secrets
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import yaml

if TYPE_CHECKING:
    from lab.standins import k3s_secrets, k3s_settings
else:  # on a host, the modules are beside this file
    import k3s_secrets
    import k3s_settings

FatalError = k3s_settings.FatalError
Token = k3s_secrets.Token
Json = dict[str, Any]

VERSION = "k3s version v1.36.0+k3s1 (00000000)\ngo version go1.26.0"
PROGRAMS = Path(__file__).resolve().parent
"""It has etcd, etcdctl and etcdutl under the names k3s-server, ctl and utl."""
LOCK = "/registry/leases/kube-system/kube-controller-manager"
RENEW_SECONDS = 2
GIVE_UP_SECONDS = 10
TAKE_OVER_SECONDS = 15


class RequestError(Exception):
    """A request to etcd or to another server has failed."""


class ShutdownError(Exception):
    """k3s logs this message as an error, but exits with 0."""


def log(level: str, message: str) -> None:
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    print(f'time="{now}" level={level} msg={json.dumps(message)}', file=sys.stderr, flush=True)


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def request(url: str, context: ssl.SSLContext, body: Json, password: str = "", timeout: float = 3) -> Json:
    parts = urlsplit(url)
    if parts.scheme != "https":
        raise RequestError(f"{url} does not begin with https://")
    headers = {"Authorization": f"Basic {encode(f'server:{password}')}"} if password else {}
    with contextlib.closing(http.client.HTTPSConnection(parts.netloc, timeout=timeout, context=context)) as connection:
        try:
            connection.request("POST", parts.path, json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise RequestError(f"{url}: {error}") from error
    if response.status != 200:
        raise RequestError(f"{url}: {response.status} {text}")
    answer: Json = json.loads(text)
    return answer


def trusting(ca: str) -> ssl.SSLContext:
    """Return a context that verifies servers with this CA, or does not verify them if it is empty."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if ca:
        context.load_verify_locations(cadata=ca)
    else:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def home_of(settings: k3s_settings.Settings) -> Path:
    return Path(settings.text("data-dir") or "/var/lib/rancher/k3s") / "server"


class Server:
    """One run of `k3s server`."""

    def __init__(self, settings: k3s_settings.Settings) -> None:
        self.settings = settings
        self.home = home_of(settings)
        self.data = self.home / "db/etcd"
        self.tls = self.home / "tls/etcd"
        self.node = settings.text("node-name") or socket.gethostname()
        self.address = socket.gethostbyname(socket.gethostname())
        self.peer_url = f"https://{self.address}:2380"
        self.join_url = settings.text("server").rstrip("/")
        self.is_reset = settings.is_on("cluster-reset")
        token_file = settings.text("token-file")
        self.token = Token.parse(Path(token_file).read_text() if token_file else settings.text("token"))
        self.agent_token = settings.text("agent-token")
        self.name = ""
        self.etcd: subprocess.Popen[bytes] | None = None
        self.etcd_log: threading.Thread | None = None

    def run(self) -> None:
        has_wal = (self.data / "member/wal").is_dir()
        is_joining = bool(self.join_url and self.token.password)
        (self.home / "db").mkdir(parents=True, exist_ok=True)
        if self.is_reset:
            self.reset()
        elif has_wal or is_joining or self.settings.is_on("cluster-init"):
            self.load_shared_files(has_wal)
            self.prepare()
            self.start()
            self.serve()
        else:
            (self.home / "db/state.db").touch()
            self.write_secrets()
            notify_systemd()
            signal.pause()

    # -- before etcd starts ------------------------------------------------------------------------------------------

    def load_shared_files(self, has_wal: bool) -> None:
        """Get the cluster's CAs and passwords from the server to join, or else from this member's database."""
        if self.join_url and not has_wal and not self.token.password:
            raise FatalError("a join needs a token")
        if self.join_url and self.token.password:
            try:
                self.reconcile(self.ask_server("/v1-k3s/server-bootstrap"))
                return
            except RequestError as error:
                if not has_wal:
                    raise FatalError(f"failed to validate token: {error}") from error
                log("warning", f"cannot compare the certificates with the other server's: {error}")
        if has_wal and (bootstrap := self.read_bootstrap()):
            self.copy_database()
            self.reconcile(bootstrap)

    def copy_database(self) -> None:
        """Make and remove the temporary copy. Raises OSError if there is no room for it."""
        temporary = self.home / "db/etcd-tmp"
        temporary.mkdir(exist_ok=True)
        try:
            shutil.copy(self.data / "member/snap/db", temporary)
        finally:
            shutil.rmtree(temporary)

    def ask_server(self, path: str) -> Json:
        """Send a request to the server to join. A CA on the disk is trusted, unless the token names another."""
        on_disk = self.home / "tls/server-ca.crt"
        ca = on_disk.read_text() if on_disk.exists() else ""
        if not ca or self.token.ca_hash not in ("", k3s_secrets.sha256(ca)):
            ca = request(f"{self.join_url}/cacerts", trusting(""), {})["ca"]
        if self.token.ca_hash not in ("", k3s_secrets.sha256(ca)):
            raise RequestError("the token's CA hash is not that of the server")
        return request(f"{self.join_url}{path}", trusting(ca), {}, self.token.password)

    def read_bootstrap(self) -> k3s_secrets.Bootstrap:
        """Return the bootstrap data in this member's database. If there is none, etcd will judge the file."""
        database = self.data / "member/snap/db"
        if not database.exists() or not database.stat().st_size:
            raise FatalError(f"no bootstrap data in {database}")
        token = self.token
        if not token.password and (self.home / "token").exists():
            token = Token.parse((self.home / "token").read_text())
        stored = k3s_secrets.find_stored(database)
        if not stored or not token.password:
            return {}
        if token.key not in stored:
            raise FatalError("the bootstrap data is encrypted with different token")
        return k3s_secrets.decrypt(stored[token.key], token.password)

    def reconcile(self, bootstrap: k3s_secrets.Bootstrap) -> None:
        has_directories = all(any((self.home / name).glob("*")) for name in ("cred", "tls/etcd"))
        newer = k3s_secrets.newer_on_disk(self.home, bootstrap)
        if has_directories and newer:
            raise FatalError(f"{', '.join(newer)} newer than datastore")
        k3s_secrets.write_shared(self.home, bootstrap)

    def write_secrets(self) -> None:
        password = k3s_secrets.generate(self.home, self.address, self.token.password, self.agent_token)
        self.token = Token(password, self.token.ca_hash)
        k3s_secrets.write_token(self.home, password)

    def prepare(self) -> None:
        """Create the certificates, act on a tombstone, name the member, and listen on port 6443."""
        if (self.data / "tombstone").exists():
            if not self.join_url:
                raise FatalError("there is a tombstone, and no server to rejoin")
            self.data.rename(f"{self.data}-backup-{int(time.time())}")
        self.write_secrets()
        if (self.data / "name").exists():
            self.name = (self.data / "name").read_text()
        else:
            self.choose_name()
        listen(self)

    def choose_name(self) -> None:
        self.name = f"{self.node}-{secrets.token_hex(4)}"
        self.data.mkdir(exist_ok=True)
        (self.data / "name").write_text(self.name)

    def start(self) -> None:
        if (self.data / "member/wal").is_dir():
            self.start_etcd([])
        elif not self.join_url:
            self.start_etcd([f"{self.name}={self.peer_url}"])
        else:
            self.retry(self.join)

    def join(self) -> None:
        members = self.ask_server("/db/info")["members"]
        cluster = [f"{self.name}={self.peer_url}"]
        endpoints = []
        is_added = False
        for member in members:
            name = member.get("name", "")
            if member["peerURLs"] == [self.peer_url] and name in ("", self.name):
                is_added = True
                continue
            if name.rpartition("-")[0] == self.node:
                (self.data / "name").unlink()
                raise ShutdownError("cannot join: duplicate node name found")
            cluster.append(f"{name}={member['peerURLs'][0]}")
            if not member.get("isLearner"):
                endpoints += member.get("clientURLs", [])
        if not is_added:
            try:
                self.etcdctl(endpoints, "member", "add", self.name, "--learner", f"--peer-urls={self.peer_url}")
            except RequestError as error:
                if any(words in str(error) for words in ("too many learner", "unhealthy", "deadline exceeded")):
                    raise
                raise ShutdownError(f"cannot join: {error}") from error
        self.start_etcd(cluster)

    # -- etcd --------------------------------------------------------------------------------------------------------

    def start_etcd(self, initial_cluster: list[str]) -> None:
        """Write etcd's configuration and start it. During a reset, it listens only on loopback."""
        addresses = ["127.0.0.1"] if self.is_reset else ["127.0.0.1", self.address]
        config: Json = {
            "name": self.name,
            "data-dir": str(self.data),
            "advertise-client-urls": f"https://{addresses[-1]}:2379",
            "listen-client-urls": ",".join(f"https://{address}:2379" for address in addresses),
            "listen-peer-urls": ",".join(f"https://{address}:2380" for address in addresses),
            "listen-client-http-urls": "https://127.0.0.1:2382",
            "listen-metrics-urls": "http://127.0.0.1:2381",
            "client-transport-security": self.security("server-client", "server-ca"),
            "peer-transport-security": self.security("peer-server-client", "peer-ca"),
            "election-timeout": 5000,
            "heartbeat-interval": 500,
            "snapshot-count": 10000,
            "experimental-initial-corrupt-check": True,
            "logger": "zap",
            "log-outputs": ["stderr"],
        }
        if initial_cluster:
            config["initial-advertise-peer-urls"] = self.peer_url
            config["initial-cluster"] = ",".join(initial_cluster)
            config["initial-cluster-state"] = "existing" if len(initial_cluster) > 1 else "new"
        if self.is_reset:
            config["force-new-cluster"] = True
        for argument in self.settings.values["etcd-arg"]:
            key, equals, value = argument.lstrip("-").partition("=")
            if equals:
                config[key] = yaml.safe_load(value)
        (self.data / "config").write_text(yaml.safe_dump(config))
        # The unit has KillMode=process, so only the death signal ends etcd together with a killed k3s.
        command = ["setpriv", "--pdeathsig", "KILL", f"{PROGRAMS}/k3s-server", f"--config-file={self.data}/config"]
        self.etcd = subprocess.Popen(command, stderr=subprocess.PIPE, env={"PATH": os.defpath})
        self.etcd_log = threading.Thread(target=self.follow_etcd_log, daemon=True)
        self.etcd_log.start()

    def security(self, certificate: str, ca: str) -> Json:
        return {
            "cert-file": f"{self.tls}/{certificate}.crt",
            "key-file": f"{self.tls}/{certificate}.key",
            "trusted-ca-file": f"{self.tls}/{ca}.crt",
            "client-cert-auth": True,
        }

    def follow_etcd_log(self) -> None:
        if self.etcd and self.etcd.stderr:
            for line in self.etcd.stderr:
                os.write(2, line)
                if b"permanently removed from the cluster" in line:
                    (self.data / "tombstone").touch()
                    log("info", "this server has been removed from the cluster, and rejoins at its next start")

    def pause(self, seconds: float) -> None:
        """Sleep, and exit if etcd has ended. k3s outlives only a member that was removed."""
        time.sleep(seconds)
        if self.etcd and self.etcd_log and self.etcd.poll() is not None:
            self.etcd_log.join()
            if not (self.data / "tombstone").exists():
                sys.exit(self.etcd.returncode or 1)

    def stop_etcd(self) -> None:
        if self.etcd:
            self.etcd.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):  # etcd ignores the signal until it has had a leader
                self.etcd.wait(5)

    def post(self, path: str, body: Json) -> Json:
        context = trusting((self.tls / "server-ca.crt").read_text())
        context.load_cert_chain(self.tls / "client.crt", self.tls / "client.key")
        return request(f"https://127.0.0.1:2382/v3/{path}", context, body)

    def put(self, key: str, value: str) -> None:
        self.post("kv/put", {"key": encode(key), "value": encode(value)})

    def create(self, key: str, value: str) -> None:
        is_absent = {"key": encode(key), "target": "MOD", "mod_revision": 0}
        put = {"request_put": {"key": encode(key), "value": encode(value)}}
        self.post("kv/txn", {"compare": [is_absent], "success": [put]})

    def etcdctl(self, endpoints: list[str], *words: str) -> None:
        tls = [f"--cacert={self.tls}/server-ca.crt", f"--cert={self.tls}/client.crt", f"--key={self.tls}/client.key"]
        command = [f"{PROGRAMS}/ctl", f"--endpoints={','.join(endpoints)}", "--command-timeout=20s", *tls, *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RequestError(done.stderr.strip().rpartition("\n")[2])

    def retry(self, attempt: Callable[[], None]) -> None:
        """Repeat an attempt without a time limit, and log each new error."""
        last_error = ""
        while True:
            try:
                return attempt()
            except RequestError as error:
                if str(error) != last_error:
                    log("info", f"waiting for etcd: {error}")
                last_error = str(error)
            self.pause(0.5)

    def check_member(self) -> None:
        """Raise RequestError unless this is a voting member with a leader. Clear its own NOSPACE alarm."""
        status = self.post("maintenance/status", {})
        if status.get("isLearner") or "leader" not in status:
            raise RequestError("this member is a learner, or has no leader")
        for alarm in self.post("maintenance/alarm", {"action": "GET"}).get("alarms", []):
            if alarm.get("memberID") != status["header"]["member_id"]:
                continue
            if alarm["alarm"] != "NOSPACE":
                raise RequestError(f"a start does not clear the alarm {alarm['alarm']}")
            self.post("maintenance/alarm", {"action": "DEACTIVATE", **alarm})
        members = self.post("cluster/member/list", {})["members"]
        if not any(member.get("name") == self.name and self.peer_url in member["peerURLs"] for member in members):
            raise RequestError(f"{self.name} at {self.peer_url} is not in the member list")

    # -- a running server --------------------------------------------------------------------------------------------

    def serve(self) -> None:
        self.retry(self.check_member)
        try:
            self.create(self.token.key, k3s_secrets.encrypt(k3s_secrets.read_shared(self.home), self.token.password))
            self.create("/registry/namespaces/kube-system", f"uid {secrets.token_hex(16)}")
            self.put(f"/registry/minions/{self.node}", f"member {self.name}")
        except RequestError as error:
            raise ShutdownError(f"cannot save the bootstrap data: {error}") from error
        (self.home / "db/reset-flag").unlink(missing_ok=True)
        notify_systemd()
        threading.Thread(target=self.promote_learners, daemon=True).start()
        renewed_at = None
        while True:
            with contextlib.suppress(RequestError):
                renewed_at = time.monotonic() if self.take_lock() else None
            if renewed_at and time.monotonic() - renewed_at > GIVE_UP_SECONDS:
                raise FatalError("leaderelection lost")
            self.pause(RENEW_SECONDS)

    def take_lock(self) -> bool:
        """Take or renew the controllers' lock. Return False if another server holds it."""
        for pair in self.post("kv/range", {"key": encode(LOCK)}).get("kvs", []):
            holder, renewed_at = base64.b64decode(pair["value"]).decode().split()
            if holder != self.node and time.time() - float(renewed_at) < TAKE_OVER_SECONDS:
                return False
        self.put(LOCK, f"{self.node} {time.time()}")
        return True

    def promote_learners(self) -> None:
        while True:
            with contextlib.suppress(RequestError, OSError):
                status = self.post("maintenance/status", {})
                if status.get("leader") == status["header"]["member_id"]:
                    for member in self.post("cluster/member/list", {})["members"]:
                        if member.get("isLearner"):
                            self.post("cluster/member/promote", {"ID": member["ID"]})
            time.sleep(1)

    def answer(self, path: str, body: Json) -> Json:
        """Answer a request on port 6443 from a client that knows the password."""
        if path == "/v1-k3s/server-bootstrap":
            return k3s_secrets.read_shared(self.home)
        if path == "/db/info":
            return self.post("cluster/member/list", {"linearizable": True})
        if path != "/db/snapshot":
            raise RequestError(f"the fake k3s does not serve {path}")
        default = self.home / "db/snapshots"
        directory = Path(body["dir"] or self.settings.text("etcd-snapshot-dir") or default)
        if directory == default:
            directory.mkdir(exist_ok=True)
        self.post("maintenance/status", {})
        name = f"{body['name']}-{self.node}-{int(time.time())}"
        self.etcdctl(["https://127.0.0.1:2379"], "snapshot", "save", str(directory / name))
        return {"name": name}

    # -- a reset -----------------------------------------------------------------------------------------------------

    def reset(self) -> None:
        snapshot = self.settings.text("cluster-reset-restore-path")
        flag = self.home / "db/reset-flag"
        if self.join_url:
            raise FatalError("a reset is refused while server URL is set")
        if snapshot and not self.settings.text("token") and not (self.home / "token").exists():
            raise FatalError(f"a restore needs --token or {self.home}/token")
        if not snapshot and flag.exists():
            raise FatalError(f"{flag} shows an earlier reset, so start normally")
        self.prepare()
        if snapshot:
            self.restore(Path(snapshot))
        self.choose_name()
        flag.touch()
        self.start_etcd([f"{self.name}={self.peer_url}"])
        self.retry(self.check_member)
        self.retry(lambda: self.put("k3s/apiaddresses", ""))
        if bootstrap := self.read_bootstrap():
            shutil.copytree(self.home / "tls", self.home / f"tls-{int(time.time())}")
            k3s_secrets.write_shared(self.home, bootstrap)
            k3s_secrets.generate(self.home, self.address, self.token.password, self.agent_token)
        raise ShutdownError("this is now the only member, restart without --cluster-reset flag now")

    def restore(self, snapshot: Path) -> None:
        if self.settings.is_on("etcd-s3"):
            raise FatalError(f"cannot download {snapshot}, because the fake k3s has no S3")
        if not snapshot.is_file():
            raise FatalError(f"{snapshot} is not a file")
        self.data.rename(f"{self.data}-old-{int(time.time())}")
        member = [f"--name={self.name}", f"--initial-advertise-peer-urls={self.peer_url}"]
        cluster = [f"--data-dir={self.data}", f"--initial-cluster={self.name}={self.peer_url}"]
        command = [f"{PROGRAMS}/utl", "snapshot", "restore", str(snapshot), *member, *cluster]
        if subprocess.run(command, check=False).returncode:
            raise FatalError(f"cannot restore {snapshot}")


def listen(server: Server) -> None:
    """Serve the other servers and `etcd-snapshot` on port 6443, in the background."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if self.path == "/cacerts":
                self.reply(200, {"ca": (server.home / "tls/server-ca.crt").read_text()})
            elif self.headers["Authorization"] != f"Basic {encode(f'server:{server.token.password}')}":
                self.reply(401, {"error": "wrong password"})
            else:
                try:
                    self.reply(200, server.answer(self.path, body))
                except RequestError as error:
                    self.reply(500, {"error": str(error)})

        def reply(self, status: int, body: Json) -> None:
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving = server.home / "tls/serving-kube-apiserver"
    context.load_cert_chain(f"{serving}.crt", f"{serving}.key")
    listener = ThreadingHTTPServer(("", 6443), Handler)
    listener.socket = context.wrap_socket(listener.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=listener.serve_forever, daemon=True).start()


def notify_systemd() -> None:
    log("info", "ready")
    if address := os.environ.get("NOTIFY_SOCKET"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.sendto(b"READY=1", address)


def run_server(words: list[str]) -> None:
    server = Server(k3s_settings.read(k3s_settings.SERVER, words, os.environ))
    if log_file := server.settings.text("log"):
        with open(log_file, "ab") as file:
            os.dup2(file.fileno(), sys.stdout.fileno())
            os.dup2(file.fileno(), sys.stderr.fileno())
        notify_systemd()
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
    try:
        server.run()
    finally:
        server.stop_etcd()


def save_snapshot(words: list[str]) -> None:
    """Ask the server on this host, which must be running, for a snapshot."""
    settings = k3s_settings.read(k3s_settings.SNAPSHOT, words, os.environ)
    if settings.is_on("etcd-s3"):
        raise FatalError("the fake k3s has no S3")
    token = Token.parse((home_of(settings) / "token").read_text())
    body = {"name": settings.text("name") or "on-demand", "dir": settings.text("etcd-snapshot-dir")}
    saved = request("https://127.0.0.1:6443/db/snapshot", trusting(""), body, token.password, timeout=120)
    log("info", f"saved {saved['name']}")


def main(words: list[str]) -> int:
    os.umask(0o077)
    try:
        if words in (["--version"], ["-v"]):
            print(VERSION)
        elif words[:1] == ["server"]:
            run_server(words[1:])
        elif words[:2] == ["etcd-snapshot", "save"]:
            save_snapshot(words[2:])
        else:
            raise FatalError(f"the fake k3s does not know the command {' '.join(words[:2])!r}")
    except ShutdownError as error:
        log("error", str(error))
    except (FatalError, RequestError, OSError) as error:
        log("fatal", str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
