"""What earlier releases stored, began or printed."""
