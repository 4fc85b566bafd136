"""A fake sudo that asks for a password."""

from pathlib import Path

from requorum.inventory import EtcdHost
from requorum.remote import credentials
from requorum.remote.credentials import Secret
from tests.unit.remote.fake_commands import FAKE_SUDO
from tests.unit.remote.loopback_sshd import Start
from tests.unit.remote.password_server import PASSWORD


def give(password: str) -> None:
    credentials.use(credentials.Credentials(Secret(password.encode()), Secret(password.encode())))


# Fakes of sudo. The first logs each password that it reads.
SUDO_ASKS = """
[ "$1 $2 $4" = "-S -p --" ] || {{ echo "sudo: a password is required" >&2; exit 1; }}
for try in 1 2 3; do
  printf "$3" >&2; IFS= read -r given || exit 1; echo "$given" >> {log}
  [ "$given" != '{password}' ] || {{ shift 4; exec "$@"; }}
  echo "Sorry, try again." >&2
done; exit 1
"""
SUDO_DOES_NOT_ASK = '[ "$1 $2 $4" = "-S -p --" ] || exit 99; echo "sudo $*" >&2; shift 4; exec "$@"'


def with_sudo(start_sshd: Start, body: str, log: Path) -> EtcdHost:
    return start_sshd(force=FAKE_SUDO.format(body=body.format(log=log, password=PASSWORD))).host(sudo=True)
