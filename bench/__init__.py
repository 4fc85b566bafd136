"""Benchmarks. The main one compares the runbook with the "floor": the same recovery by plain commands."""
