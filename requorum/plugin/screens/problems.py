"""What -v adds before the end of a screen: every problem on every host, with its whole remedy."""

from requorum.common.wording import Detailed
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.layout import labelled, unique
from requorum.plugin.screens.next_step import Stop
from requorum.run.base_run import BaseRun


def show_problems(run: BaseRun, stop: Stop) -> list[str]:
    """Return the blocking problems and the advice, except for those in the failure block of a step."""
    problems = []
    advice: list[str] = [stop.advice] if isinstance(stop.advice, Detailed) else []
    if refusal := cluster_of(run).procedures.leading.refusal:
        reported = [problem for failure in stop.failures for problem in failure.problems]
        problems = [f"[{problem.code}] {problem.headline}" for problem in refusal.problems if problem not in reported]
        # Advice may repeat a remedy, with the host before it.
        given = unique(text for failure in stop.failures for text in failure.next_steps)
        advice += [text for text in refusal.advice if not text.endswith(given)]
    return [labelled(label, *texts) for label, texts in (("problem", problems), ("remedy", advice)) if texts]
