"""Rehearse situations that are drawn from a seed: `python -m lab rehearse --random SEED`.

`situation` draws one, `members` and `faults` build it on real hosts, `judge` decides how it ended, and `run` connects them.
"""
