"""Keep etcd's data and private keys out of sudo's I/O log. This module builds and parses text; it does no I/O.

With `log_output` or `log_input`, sudo puts a pipe of its own between the session and the command, and records what passes.
On such a host, a shell of the login user stays in front of sudo and keeps the session's streams open. A script that carries
data opens them through /proc. sudo still authorizes and logs every command line, and records every error stream.
"""

from dataclasses import dataclass

ACCEPT_VARIABLE = "REQUORUM_SUDO_LOG"
"""With the value `accept`, the operator allows transfers that sudo may record. `init` has no inventory to say so."""

ADVICE = (
    "Log in as root, without sudo. Or accept this, and protect that log (usually /var/log/sudo-io) as you protect "
    f"etcd's data. To accept it, set this variable and run the same command again:\nexport {ACCEPT_VARIABLE}=accept"
)

# The shell in front of sudo has the session's input as descriptor 3 and its output as 4. It appends its PID to the command.
_FRONT = 'exec 3<&0 4>&1; "$@" $$ %s 3<&- 4>&-; exit'
# sudo must not read the data, so its input ends after one line: the password, or an empty line if it does not ask.
_ONE_LINE = '< <(exec 2>/dev/null 4>&-; IFS= read -r line <&3; printf "%s\\n" "$line")'

PROBE = """
state() { if [ "$1" -ef "$2" ]; then echo unlogged; elif [ -p "$1" ] && eval "$3"; then echo direct; else echo exposed; fi; }
state "$rq_session/3" /proc/$$/fd/0 'true < "$1"'
state "$rq_session/4" /proc/$$/fd/1 'true > "$1"'
"""
"""Prints the state of the input and of the output. Run it with `Route()`, and with some input."""


@dataclass(frozen=True, slots=True)
class Route:
    """Which streams a script takes directly from the session."""

    input: bool = False
    output: bool = False

    def front(self, *, ask: bool) -> list[str]:
        """Return the arguments that go before `sudo`. With `ask`, sudo may read a password."""
        redirection = ""
        if self.input:
            redirection = _ONE_LINE if ask else "</dev/null"
        return ["bash", "--norc", "-c", _FRONT % redirection, "requorum"]

    def enclose(self, prologue: str, mark: str) -> str:
        """Extend the prologue of a script whose argument is the front shell's PID. It exits if a stream cannot be opened."""
        # The mark shows that the PID has not been reused, and is not from another namespace. Nothing is below /dev/null.
        commands = [f"rq_session=/proc/$1/fd; grep -qsaF {mark} /proc/$1/cmdline || rq_session=/dev/null; shift"]
        if self.output:
            commands.append("exec > $rq_session/4 || exit")
        if self.input:
            commands.append("exec 3< $rq_session/3 || exit")
        commands.append(prologue)
        if self.input:
            commands.append("cat > /dev/null; exec <&3 3<&-")  # waits until sudo's line has been taken from the session
        return "; ".join(commands)


@dataclass(frozen=True, slots=True)
class SudoLog:
    """The state of both streams on a host.

    `unlogged`: sudo hands the stream to the command. `direct`: sudo relays it, but a script can open the session's own.
    Anything else means that sudo may record it.
    """

    input: str = "unlogged"
    output: str = "unlogged"

    def route(self, *, has_input: bool, has_private_output: bool) -> Route | None:
        """Return the route for a command; None if it runs as on any other host."""
        route = Route(has_input and self.input == "direct", has_private_output and self.output == "direct")
        return route if route.input or route.output else None

    def describe_exposure(self) -> str:
        """Return what sudo may record although it is secret; empty if nothing."""
        states = {"log_input": self.input, "log_output": self.output}
        settings = [setting for setting, state in states.items() if state not in ("unlogged", "direct")]
        if not settings:
            return ""
        return (
            "sudo's I/O log cannot be avoided, and would get etcd's data and private keys unencrypted "
            f"if sudoers sets {' or '.join(settings)}"
        )


def parse(output: str) -> SudoLog:
    """Parse the output of `PROBE`."""
    first, _, second = output.strip().partition("\n")
    return SudoLog(first, second)
