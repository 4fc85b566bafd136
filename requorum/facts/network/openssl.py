"""Shell functions that verify certificates in the same way with every OpenSSL from 1.0.2, which RHEL 7 has."""

from __future__ import annotations

VALID = r"""
valid() {  # print the CAs in a file that have not expired, or else all, so that openssl reports the expiry
  local line pem= found=
  while IFS= read -r line || [ -n "$line" ]; do
    pem+=$line$'\n'
    [[ $line == *-END* ]] || continue
    ! openssl x509 -noout -checkend 0 <<< "$pem" > /dev/null 2>&1 || found+=$pem
    pem=
  done 2> /dev/null < "$1"
  printf '%s\n' "${found:-$(cat "$1" 2> /dev/null)}"
}
"""
"""Defines `valid FILE`, for `-CAfile`. Of two CAs with the same name and key, 1.0.2 uses the first, even if it has expired."""

IS_SIGNED = (
    VALID
    + r"""is_signed() {  # succeeds if a CA in file $1 has signed the chain in file $2, and sets `verified` to openssl's output
  verified=$(openssl verify -partial_chain -CAfile "$1" -untrusted "$2" "$2" 2>&1)
  [[ $verified != *expired* ]] || verified=$(openssl verify -partial_chain -CAfile <(valid "$1") -untrusted "$2" "$2" 2>&1)
  [[ $verified == *"$2: OK" ]]
}
"""
)
"""Defines `is_signed CAS CERTIFICATE`. It reads the output, because 1.0.2 exits with 0 for any self-signed certificate."""
