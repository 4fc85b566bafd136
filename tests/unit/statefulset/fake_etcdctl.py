"""An etcdctl in a fake pod."""

from requorum.statefulset.access.etcdctl import Etcdctl
from tests.unit.statefulset.builders import environment, pod, workload


def etcdctl_in(shell, auth=None, **variables):
    deployed = workload(env=environment(**variables))
    return Etcdctl(shell.kubectl, pod(0, deployed), deployed.settings("etcd-0"), auth)
