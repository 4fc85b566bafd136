"""Decide which copy of the data is kept, and what is lost. Every deployment and every offline command asks `decide`.

A caller describes each copy with a `records.Record`, supplies a `comparison.Comparison`, and words the result.
"""
