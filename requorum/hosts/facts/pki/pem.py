"""Read PEM files on a host. A certificate's file may contain its private key too, which must not leave the host."""

WITHOUT_KEYS = r"""
without_keys() { sed '/-----BEGIN .*PRIV.* KEY-----/,/-----END .*PRIV.* KEY-----/d' -- "$1" 2>/dev/null; }
"""
"""Defines the shell function `without_keys FILE`, which prints the rest of the file."""
