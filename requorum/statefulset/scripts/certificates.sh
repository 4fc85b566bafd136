#!/bin/sh
# Print the time, and the certificates in each file. A private key in the same file is left out.
# Usage: certificates.sh FILE...
now=$(date +%s) || exit
echo "time $now"
for path; do
    [ -r "$path" ] || continue
    echo "file $path"
    inside=
    # The file's last line may lack its newline.
    while read -r line || [ -n "$line" ]; do
        case $line in
            "-----BEGIN CERTIFICATE-----"*) inside=yes ;;
            -----BEGIN*) inside= ;;
        esac
        [ -z "$inside" ] || printf 'pem %s\n' "$line"
        case $line in -----END*) inside= ;; esac
    done < "$path"
done
echo end
