"""The errors of `requorum init`. No inventory is written when one is raised."""


class InitError(Exception):
    """The command line, or a file that it refers to, cannot be used. Each argument is a line of the message."""

    def __str__(self) -> str:
        return "\n".join(self.args)


class MemberListError(InitError):
    """The member list could not be read from the host."""


class NeedsAnsibleError(InitError):
    """Only Ansible itself can read the inventory or the file."""
