"""Verify Requorum's login to etcd before the first change, and that authentication is still enabled afterwards."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from typing import TypeVar

from requorum.common.problems import Problem
from requorum.common.threads import map_concurrently
from requorum.etcd.api.responses import denial_in
from requorum.etcd.storage.auth_store import ROOT, AuthStore
from requorum.etcd.storage.errors import DataError
from requorum.etcd.tls.clients import ClientCertificate
from requorum.hosts.diagnosis.preflight import authentication
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state import login
from requorum.hosts.storage.member_data import predict_keys
from requorum.hosts.survey.errors import unexpected_answer
from requorum.inventory import EtcdAuth
from requorum.remote import Remote, harmless

Parsed = TypeVar("Parsed")


@dataclass(frozen=True)
class LoginCheck:
    """Checks `etcd.auth` against the survivor: by logging in if it has quorum, and otherwise against its database."""

    auth: EtcdAuth | None
    remotes: Mapping[str, Remote]
    reached: Mapping[str, HostFacts]
    diagnosis: HostDiagnosis
    restored_users: AuthStore | None = None
    """The users in the snapshot. In a restore they count instead of the survivor's."""
    keeps_tail: bool = True

    def run(self) -> tuple[bool, list[Problem]]:
        """Return whether v3 authentication was found enabled, and why Requorum cannot log in. Raises RemoteError."""
        diagnosis, auth = self.diagnosis, self.auth
        hosts = [
            facts
            for name, facts in self.reached.items()
            if name in (*diagnosis.members, *diagnosis.to_start, *diagnosis.joiners)
        ]
        if auth and auth.cert:
            # Also if the diagnosis refuses: a running member looks unhealthy if its host lacks the certificate.
            users = [facts for facts in self.reached.values() if facts.processes or facts in hosts]
            pairs = self._certificates(users)
            if problems := [problem for pair in pairs for problem in authentication.check_certificate(*pair)]:
                return False, problems
        survivor = self.reached.get(diagnosis.survivor)
        if survivor is None or not diagnosis.may_continue:
            return False, []
        if diagnosis.restore is not None:
            return self._check_stored(survivor, hosts, self.restored_users)
        if survivor.api.is_healthy:
            is_enabled, problems = self._check_live(survivor, hosts)
        else:
            is_enabled, problems = self._check_data(survivor, hosts)
        # The v2 API has its own users. If the credentials are for the v3 API, the v2 comparisons are skipped instead.
        if survivor.v2.denied and not is_enabled:
            problems.append(authentication.v2_denial(survivor, auth))
        return is_enabled, problems

    def _check_data(self, survivor: HostFacts, hosts: list[HostFacts]) -> tuple[bool, list[Problem]]:
        """Check against the users that the survivor will have once it has applied its WAL."""
        data = survivor.data
        if data and data.may_switch_auth:
            commit = data.last_keepable_index if self.keeps_tail else data.last_committed
            with suppress(DataError):  # The steps that need a prediction report this.
                predicted = predict_keys(self.remotes[survivor.name], survivor, data, commit, may_vote=True)
                return self._check_stored(survivor, hosts, predicted.auth, is_predicted=True)
        return self._check_stored(survivor, hosts, data.db.auth if data and data.db else None)

    def _check_stored(
        self, survivor: HostFacts, hosts: list[HostFacts], store: AuthStore | None, *, is_predicted: bool = False
    ) -> tuple[bool, list[Problem]]:
        if store is None:
            return False, []
        problems: list[Problem] = []
        if self.auth and (password := self.remotes[survivor.name].etcd_login.password):
            user = store.users.get(self.auth.user)
            if not (is_predicted and user and not user.password_hash):  # see `Prediction.auth`
                problems = authentication.check_password(survivor.name, self.auth, password, store)
            if not problems and authentication.uses_password(survivor, self.auth):
                problems = authentication.check_user(survivor.name, self.auth, store)
        return True, problems or self._check_common_names(hosts, store.is_root)

    def _check_live(self, survivor: HostFacts, hosts: list[HostFacts]) -> tuple[bool, list[Problem]]:
        remote = self.remotes[survivor.name]
        # Without etcd.auth, a healthy member has authentication enabled only if its own certificate is a user.
        may_be_enabled = self.auth or (self.diagnosis.acts and authentication.accepts_common_name(survivor))
        if not may_be_enabled or not is_auth_enabled(remote):
            return False, []
        result = remote.run(harmless(login.ROOT_COMMAND))
        if result.exit != 0:
            if error := denial_in(result.stderr):
                return True, [authentication.denial(survivor, self.auth, error)]
            raise unexpected_answer(remote, "a list of users", result.stderr)

        @cache
        def is_root(user: str) -> bool:
            return ROOT in _read(remote, harmless(login.roles_command(user)), str.split, "a user's roles")

        return True, self._check_common_names(hosts, is_root)

    def _check_common_names(self, hosts: list[HostFacts], is_root: Callable[[str], bool]) -> list[Problem]:
        """Check each host on which the certificate is the user: their certificates can have different names."""
        pairs = self._certificates([facts for facts in hosts if not authentication.uses_password(facts, self.auth)])
        return [
            problem
            for facts, own in pairs
            for problem in authentication.check_common_name(facts, self.auth, own, is_root)
        ]

    def _certificates(self, hosts: list[HostFacts]) -> list[tuple[HostFacts, ClientCertificate]]:
        def read(facts: HostFacts) -> tuple[HostFacts, ClientCertificate]:
            remote = self.remotes[facts.name]
            return facts, _read(remote, login.CERTIFICATE_COMMAND, login.parse_certificate, "the client certificate")

        return map_concurrently(read, hosts)


def is_auth_enabled(remote: Remote) -> bool:
    """Return whether a member that has quorum requires a login on the v3 API. Raises RemoteError."""
    return _read(remote, harmless(login.ENABLED_COMMAND), login.parse_enabled, "whether authentication is enabled")


def _read(remote: Remote, command: str, parse: Callable[[str], Parsed], expected: str) -> Parsed:
    result = remote.run(command)
    try:
        if result.exit != 0:
            raise ValueError(result.stderr or f"exit {result.exit}")
        return parse(result.stdout)
    except ValueError as error:
        raise unexpected_answer(remote, expected, str(error)) from None
