"""Mutation tests of the code that decides what happens to data. docs/design/testing.md describes the method."""
