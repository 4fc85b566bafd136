"""Reach the StatefulSet, its members and its volumes through kubectl."""
