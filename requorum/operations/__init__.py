"""Operations: pure functions from facts to a list of changes. Only the executor applies them."""

from requorum.operations import backup, certificates, etcd, fence, image_tools, marker, membership

__all__ = ["backup", "certificates", "etcd", "fence", "image_tools", "marker", "membership"]
