"""Whether a member has authentication enabled, and the certificate with which Requorum connects to it."""

import base64

from cryptography import x509

from requorum.common.shell import sh
from requorum.etcd.api.client import PROBE
from requorum.etcd.api.responses import AUTH_ERRORS
from requorum.etcd.tls.clients import ClientCertificate
from requorum.hosts.facts.shell import CTL

CERTIFICATE_COMMAND = (
    "#: the client certificate\n"
    + CTL
    + r"""
own_access
printf '%s\n' "$cert" "$key"
sed -n '/-BEGIN CERTIFICATE-/,/-END CERTIFICATE-/p' "$cert" 2>/dev/null | base64 -w0; echo  # the file may contain the key too
openssl pkey -in "$key" -passin pass: -pubout 2>/dev/null | base64 -w0; echo
"""
)

# Only 3.5 and later have `auth status`. Every release refuses an unknown user if authentication is enabled, and ignores
# the login otherwise. The attempt writes nothing, but it needs quorum.
ENABLED_COMMAND = (
    "#: whether authentication is enabled\n"
    + CTL
    + r"""
etcd_login=requorum-probe:none
if output=$(ctl get requorum/probe 2>&1); then echo no
elif [[ $output == *'authentication failed'* ]]; then echo yes
else echo "$output" >&2; exit 1; fi
"""
)

HAS_QUORUM = sh(t"""
has_quorum() {{
  local error denial={"|".join(AUTH_ERRORS)}
  error=$(PATIENCE=2s ctl get --consistency=l {PROBE:raw} 2>&1 > /dev/null) || [[ $error == *etcdserver:* && $error =~ $denial ]]
}}
""")
"""Shell: `has_quorum` succeeds if etcd serves or denies a linearizable read. It does neither without quorum. Needs `CTL`."""

QUORUM_COMMAND = (
    f"#: whether the member has quorum\n{CTL}{HAS_QUORUM}has_quorum || exit 1\nctl member list -w json || true"
)

ROOT_COMMAND = f"#: a request that needs the role root\n{CTL}ctl user list > /dev/null"


def parse_certificate(output: str) -> ClientCertificate:
    """Parse the output of CERTIFICATE_COMMAND. Raises ValueError if it is malformed."""
    path, key_path, certificates, public_key = output.splitlines()
    try:
        chain = tuple(x509.load_pem_x509_certificates(base64.b64decode(certificates)))
    except ValueError:
        chain = ()
    return ClientCertificate(path, key_path, chain, base64.b64decode(public_key))


def parse_enabled(output: str) -> bool:
    """Parse the output of ENABLED_COMMAND. Raises ValueError if it is malformed."""
    if output.strip() not in ("yes", "no"):
        raise ValueError(f"expected yes or no, found {output[:200]!r}")
    return output.strip() == "yes"


def roles_command(user: str) -> str:
    """Return the command that prints a user's roles, and nothing if there is no such user."""
    return sh(t"""{CTL:raw}output=$(ctl user get -- {user} 2>&1) || [[ $output == *'user name not found'* ]] ||
  {{ echo "$output" >&2; exit 1; }}
sed -n 's/^Roles://p' <<< "$output\"""")
