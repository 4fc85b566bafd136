"""The fixed paths on a host that steps inspect with `host.file`."""

from requorum.facts.containers.manifest import SAVED_MANIFEST
from requorum.facts.deployment.runtime import MANIFEST, NO_TOOLS, TOOLS
from requorum.facts.machine.system import BACKUP_STEM
from requorum.facts.marker import FORCED_PATH as FORCE_MARKER
from requorum.facts.marker import PATH as RECOVERY_MARKER
from requorum.facts.pki.certificate_requests import FOLDER as CERTIFICATE_REQUESTS
from requorum.facts.without_member import GUARD
from requorum.parsing.backup_names import SUMS as CHECKSUMS
