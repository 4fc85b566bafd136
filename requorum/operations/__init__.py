"""Operations: pure functions from facts to a list of changes. Only the executor applies them."""

from requorum.operations import addresses, backup, certificates, etcd, fence, image_tools, marker, membership, restore

__all__ = ["addresses", "backup", "certificates", "etcd", "fence", "image_tools", "marker", "membership", "restore"]
