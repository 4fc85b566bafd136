# shellcheck shell=bash
# Print the first certificate of each PEM file: one line with its base64 and the file's path.
# A private key in the same file is never printed.
# Arguments: DIRECTORY...
find -L "$@" -maxdepth 1 -type f -readable \
    \( -name '*.crt' -o -name '*.pem' -o -name '*.cert' -o -name '*.cer' \) -exec awk '
    # Another file begins.
    FNR == 1 {
        in_certificate = 0
        certificates = 0
    }
    /^-----BEGIN / {
        in_certificate = /BEGIN CERTIFICATE-----/
        encoded = ""
        next
    }
    /^-----END / {
        if (in_certificate && ++certificates == 1) print encoded, FILENAME
        in_certificate = 0
    }
    in_certificate {
        gsub(/[ \t\r]/, "")
        encoded = encoded $0
    }
' {} +
