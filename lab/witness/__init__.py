"""A witness judges a run as an application would. It shares no code with Requorum, and believes nothing that a run says.

It is a client that trusts only the root CA. It looks at the cluster before and after a run, and writes to every member
during it. `lab.witness.judge` has the rules.

Example:
    witness = Witness(OnHosts(lab))
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    with witness.watching(arguments) as run:
        run.exit, run.output = recover(arguments)
"""

from lab.witness.judge import Run, Witness, WitnessError, watch
from lab.witness.scene import OnHosts, Scene

__all__ = ["OnHosts", "Run", "Scene", "Witness", "WitnessError", "watch"]
