"""A pod that keeps its data in an emptyDir."""

from tests.unit.statefulset.builders import workload

IN_EMPTY_DIR = workload(spec={"volumeClaimTemplates": []}, pod_spec={"volumes": [{"name": "data", "emptyDir": {}}]})
