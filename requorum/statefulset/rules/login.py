"""Explain why a member cannot be asked, and decide whether a restored one could be.

Invariant: a member that could not be asked may be serving. It is not evidence of an outage.
"""

from collections.abc import Collection

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.tls.certificates import trusted_by
from requorum.etcd.tls.clocks import check_offset
from requorum.etcd.tls.pem import is_valid
from requorum.inventory.statefulset import Target
from requorum.statefulset.facts.login import Login
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.facts.settings import Settings
from requorum.statefulset.facts.survey import Survey

_CERTIFICATE_LINE = command("etcd: {auth: {cert: root.crt, key: root.key}}")
_GIVE_CREDENTIALS = lines(
    "Give root's password or certificate in the inventory, in one of these ways, and rerun. The files may be on this machine.",
    command("etcd: {auth: {password_env: ETCD_ROOT_PASSWORD}}"),
    _CERTIFICATE_LINE,
)
_GIVE_CERTIFICATE = lines(
    "Name a client certificate that etcd's CA has signed in the inventory, and rerun. The files may be on this machine.",
    _CERTIFICATE_LINE,
)
_GIVE_ETCDCTL = "Use an image that has it."


def explain_obstacle(target: Target, name: str, obstacle: Obstacle, error: str) -> Problem:
    def describe(reason: str) -> str:
        return lines(f"Requorum cannot ask this member, because {reason}.", *map(command, error.splitlines()))

    if obstacle is Obstacle.LOGIN:
        return Problem("auth-refused", name, describe("etcd refuses the login"), _GIVE_CREDENTIALS)
    if obstacle is Obstacle.NO_ETCDCTL:
        return Problem("etcdctl-missing", name, describe("its image has no etcdctl in PATH"), _GIVE_ETCDCTL)
    if obstacle is Obstacle.NO_SHELL:
        remedy = lines(
            "A check creates no pod. This command asks from a temporary one, and does not change the cluster:",
            command(invocation.command("plan")),
        )
        return Problem("auth-enabled", name, describe("its image has no shell to log in with"), remedy)
    if obstacle is Obstacle.TLS:
        reason = "the TLS connection fails"
        remedy = lines(
            "etcd reads its CA only at its start. If the Secret has had a new CA since then, restart one pod at a time.",
            f"Otherwise, check that etcd's own certificate is valid. {_GIVE_CERTIFICATE}",
        )
    elif obstacle is Obstacle.UNKNOWN_URL:
        reason = "its client URL is unknown"
        remedy = "Set `listen-client-urls` under `statefulset.settings` in the inventory, and rerun."
    elif obstacle is Obstacle.NO_ANSWER:
        reason = "its requests do not get through"
        remedy = (
            "Check that DNS works, and that no NetworkPolicy keeps Requorum's pods from etcd's client port. Then rerun."
        )
    else:
        reason = "etcdctl could not be run in its pod"
        remedy = lines("Rerun once this command works:", target.command("exec", name, "--", "etcdctl", "version"))
    return Problem("member-not-asked", name, describe(reason), remedy)


def check_asked(survey: Survey, among: Collection[str] | None = None) -> list[Problem]:
    """Return a problem for each member that could not be asked."""
    problems = []
    for replica in survey.unasked:
        if replica.obstacle and (among is None or replica.name in among):
            problems.append(explain_obstacle(survey.target, replica.name, replica.obstacle, replica.error))
    return problems


def check_restored_login(
    login: Login, settings: Settings, users: AuthStore | None, *, is_predicted: bool = False
) -> list[Problem]:
    """Return why Requorum could not act as root on restored data. Predicted users may lack their password."""
    consequence = "Requorum could not log in to the restored cluster."
    if not login.has_etcdctl:
        return [Problem("etcdctl-missing", "", f"{consequence} The image has no etcdctl in PATH.", _GIVE_ETCDCTL)]
    # By a wrong clock, a good certificate looks expired.
    clock_problems = _check_clock(login)
    if clock_problems:
        return clock_problems
    fault = _find_certificate_fault(login)
    if fault:
        return [Problem("auth-certificate-unusable", "", f"{consequence} {fault}", _GIVE_CERTIFICATE)]
    if users is None:  # Authentication is off.
        return []

    consequence += " Its data has authentication enabled"
    # etcd takes a certificate's common name as the user only with this setting. An unknown setting may be on.
    may_use_common_name = settings.is_on("client-cert-auth") or not settings.is_known("client-cert-auth")
    name = login.user
    if name:
        if _is_password_refused(login, users, is_predicted=is_predicted):
            summary = f"{consequence}, and no user {name} with the present password."
            return [Problem("auth-refused", "", summary, _GIVE_CREDENTIALS)]
    elif login.certificate and may_use_common_name:
        name = login.certificate.common_name
    else:
        summary = f"{consequence}. That takes a password, or a certificate together with `client-cert-auth`."
        return [Problem("auth-enabled", "", summary, _GIVE_CREDENTIALS)]
    if users.is_root(name):
        return []
    summary = f"{consequence}, and `{name}` is not a user with the role root."
    if login.certificate and not login.user:
        summary += f" That is the common name of {login.certificate.path}."
    return [Problem("auth-not-root", "", summary, _GIVE_CREDENTIALS)]


def _is_password_refused(login: Login, users: AuthStore, *, is_predicted: bool) -> bool:
    user = users.users.get(login.user)
    if user is None:
        return True
    # A user that is predicted from the WAL may have no hash yet, which is no evidence of a wrong password.
    if is_predicted and not user.password_hash:
        return False
    return not user.has_password(login.password)


def _check_clock(login: Login) -> list[Problem]:
    """Return a problem if the pods' clock may be why the certificate is not valid."""
    if login.certificate is None or not login.certificate.chain:
        return []
    if is_valid(login.certificate.chain[0], login.mounted.time):
        return []
    if not check_offset("", login.mounted.clock_offset):
        return []
    summary = f"{login.certificate.path} is not valid by the pods' clock, which differs from the control node's."
    return [Problem("clock-skew", "", summary, "Correct the clock that is wrong, and rerun.")]


def _find_certificate_fault(login: Login) -> str:
    certificate = login.certificate
    if certificate is None:
        return ""
    if not certificate.chain:
        return f"The certificate {certificate.path} or its key cannot be read."
    authorities = login.mounted.read.certificates_in("trusted-ca-file")
    if not authorities:  # Without a CA file, nothing shows that etcd verifies its clients.
        return ""
    if not is_valid(certificate.chain[0], login.mounted.time):
        return f"{certificate.path} has expired, or is not valid yet."
    if not trusted_by(certificate.chain, authorities):
        return f"{certificate.path} is not signed by a CA that etcd trusts."
    if not certificate.allows_clients:
        return f"The extendedKeyUsage of {certificate.path} lacks clientAuth."
    return ""
