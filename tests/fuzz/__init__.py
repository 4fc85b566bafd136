"""Fuzzing of the readers of etcd's files. docs/design/testing.md describes the method."""
