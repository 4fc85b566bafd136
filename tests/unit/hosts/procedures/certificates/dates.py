"""The dates of expired certificates."""

from datetime import timedelta

from tests.unit.made_certificates import NOW

LONG_AGO = NOW - timedelta(days=4000)
