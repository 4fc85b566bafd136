"""Check several clusters at once. Each gets a forked copy of this pytest, and so its own run, journal and report."""
