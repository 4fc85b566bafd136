"""Tests against real etcd processes on loopback, without a lab."""
