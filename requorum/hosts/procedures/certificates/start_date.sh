# shellcheck shell=bash
# Print when a new certificate becomes valid, for the option -startdate of `openssl ca`.
# It is backdated, so that peers and clients whose clocks are behind accept it at once.
certificate_start_date() {
    date -u -d '5 minutes ago' +%y%m%d%H%M%SZ
}
