"""The screens of the `requorum` command without -v, for every deployment.

A screen answers four questions in this order: what is the state, what will be done or was done, what can be lost, and
what to do now. It ends with one next step. `plugin.output` has the full form, which pytest and -v print.
"""
