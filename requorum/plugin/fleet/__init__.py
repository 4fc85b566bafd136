"""Check, back up or test several clusters at once. Each gets a forked copy of this process, and so its own run."""
