"""Tell the operator what to run on the servers of k3s or RKE2. Requorum changes nothing on them."""

from requorum.k3s.internal import ALWAYS, On, Servers, note, precondition, require, step


@step(10, "Find the next stage of the recovery", on=On.CONTROL_NODE, when=ALWAYS)
def test_next_stage(servers: Servers) -> None:
    """A plan lists the commands of that stage. A recovery is refused with the same commands."""
    with precondition("no decision is open, and Requorum does not have to change a server"):
        require(servers.run.current_diagnosis.problems)
    if stage := servers.run.stage:
        note(stage.text, "manual-task")
