"""The screens of a run, for every deployment. The `requorum` command and pytest show the same ones.

A screen answers four questions in this order: what is the state, what will be done or was done, what can be lost, and
what to do now. It ends with one next step. -v adds detail to a screen, and changes neither its result nor its next step.
"""
