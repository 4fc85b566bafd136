# shellcheck shell=bash
# Print the first certificate of each PEM file in the given directories: one line with its base64 and the file's path.
# A private key in the same file is never printed.
find -L "$@" -maxdepth 1 -type f -readable \( -name '*.crt' -o -name '*.pem' -o -name '*.cert' -o -name '*.cer' \) -exec awk '
  FNR == 1 { inside = 0; printed = 0 }
  /^-----BEGIN / { inside = /BEGIN CERTIFICATE-----/; encoded = ""; next }
  /^-----END / { if (inside && !printed++) print encoded, FILENAME; inside = 0 }
  inside { gsub(/[ \t\r]/, ""); encoded = encoded $0 }
' {} +
