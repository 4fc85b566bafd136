"""The common error of the parsers of configuration files."""


class FileContentError(ValueError):
    """A configuration file contains something that Requorum cannot read or edit safely. The message says where."""
