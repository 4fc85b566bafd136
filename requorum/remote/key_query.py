"""Ask a host whether it would accept a key, without signing (RFC 4252, section 7). paramiko has no call for this."""

from __future__ import annotations

import threading
from contextlib import suppress
from typing import Any

import paramiko
from paramiko.auth_handler import AuthHandler
from paramiko.common import cMSG_USERAUTH_REQUEST

from requorum.remote.certificate import key_type

_Handler: Any = AuthHandler  # the methods that are overridden here have no type stubs


class _Query(_Handler):  # type: ignore[misc]
    def __init__(self, transport: paramiko.Transport, user: str, blob: bytes) -> None:
        super().__init__(transport)
        self.username, self.auth_method, self.auth_event = user, "publickey", threading.Event()
        self.blob, self.is_accepted = blob, False

    def _parse_service_accept(self, _: paramiko.Message) -> None:
        request = paramiko.Message()
        request.add_byte(cMSG_USERAUTH_REQUEST)
        algorithm = self._finalize_pubkey_algorithm(key_type(self.blob))
        request.add(self.username, "ssh-connection", "publickey", False, algorithm, self.blob)
        self.transport._send_message(request)

    def _parse_userauth_info_request(self, _: paramiko.Message) -> None:
        """Handle SSH_MSG_USERAUTH_PK_OK, which has the same message number."""
        self.is_accepted = True
        self.auth_event.set()


def would_accept(transport: paramiko.Transport, user: str, blob: bytes) -> bool:
    """Return whether the host confirms that this key or certificate may log in as `user`."""
    query = transport.auth_handler = _Query(transport, user, blob)
    query._request_auth()
    with suppress(paramiko.AuthenticationException):  # it is raised for any reply other than a completed login
        query.wait_for_response(query.auth_event)
    return query.is_accepted
