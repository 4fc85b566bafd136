"""The fixed paths on a host that steps inspect with `host.file`."""

from requorum.common.parsing.backup_names import SUMS as CHECKSUMS
from requorum.hosts.facts.marker import FORCED_PATH as FORCE_MARKER
from requorum.hosts.facts.marker import PATH as RECOVERY_MARKER
from requorum.hosts.facts.pki.certificate_requests import FOLDER as CERTIFICATE_REQUESTS
from requorum.hosts.facts.without_member import GUARD
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.facts.runtime import NO_TOOLS, TOOLS
