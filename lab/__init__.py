"""A test lab on one Linux machine: booted Debian hosts with etcd that can be broken and restored."""

from lab.cluster import Lab
from lab.errors import LabError
from lab.spec import Host, Spec

__all__ = ["Host", "Lab", "LabError", "Spec"]
