"""What is known about a StatefulSet, as values. No I/O."""
