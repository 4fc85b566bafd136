"""Rehearse situations that are drawn from a seed: `python -m lab rehearse --random SEED`.

`situation` draws one, and `members`, `faults` and `outside` build it on real hosts. `advice` finds the commands that
Requorum prints, and `terminal` runs them. `judge` and `messages` decide how it ended, and `run` connects them all.
"""
