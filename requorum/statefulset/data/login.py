"""Read the credentials with which Requorum will log in to restored data."""

from dataclasses import replace

from requorum.etcd.tls.clients import ClientCertificate
from requorum.etcd.tls.pem import certificates_of
from requorum.inventory import EtcdAuth
from requorum.remote import RemoteError
from requorum.run.unknown import Needed
from requorum.statefulset.access.credentials import choose_credentials
from requorum.statefulset.access.pod_files import read_certificates
from requorum.statefulset.access.shell import PodShell, load_script
from requorum.statefulset.facts.login import Login
from requorum.statefulset.facts.objects import Workload


def read_login(shell: PodShell, workload: Workload, auth: EtcdAuth | None, *, with_password: bool) -> Login:
    """Read the credentials in a pod that has the template's environment and mounts. Raises RemoteError."""
    settings = workload.settings(shell.member)
    credentials = choose_credentials(auth, settings, workload.pod_spec)
    wants_own = with_password and not credentials.login
    script = ["sh", "-c", load_script("login.sh"), "login", credentials.cert, credentials.key, "yes" * wants_own]
    expected = "the credentials in the pod"
    try:
        output = shell.run("etcdctl.sh", *script, stdin=credentials.stdin)
    except RemoteError as error:
        raise Needed.LOGIN.refuse(shell.member, expected, error.found, error.advice) from None
    answers = dict(line.partition(" ")[::2] for line in output)
    if not {"etcdctl", "cert"} <= answers.keys():  # The answer is not quoted, because it may have a password.
        raise Needed.LOGIN.refuse(shell.member, expected, "an incomplete answer")
    user, _, password = (credentials.login or answers.get("login", "").encode()).partition(b":")
    login = Login(bool(answers["etcdctl"]), user.decode(), password)
    path = answers["cert"]
    if not path or not settings.client_url().startswith("https:"):
        return login

    mounted = read_certificates(shell, {"cert-file": path, "trusted-ca-file": settings.get("trusted-ca-file")})
    chain = tuple(mounted.read.certificates_in("cert-file")) if "key" in answers else ()
    if auth and credentials.pem:
        path = auth.cert
        chain = tuple(certificates_of(credentials.pem))
    return replace(login, certificate=ClientCertificate(path, "", chain, b""), mounted=mounted)
