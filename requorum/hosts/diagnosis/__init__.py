"""From facts to a verdict, a survivor and advice. No I/O."""
