# shellcheck shell=bash
# Shared by the fakes of systemctl and journalctl.

fail() {
  echo "$1" >&2
  exit 1
}

# parse SHORT LONG ARGUMENT...: sets `words` to the options, one per word, then `--`, then the operands.
# Like systemd, getopt uses getopt_long, so it accepts the same spellings and prints the same errors.
parse() {
  local quoted
  quoted=$(getopt --name "${0##*/}" --options "$1" --longoptions "$2" -- "${@:3}") || exit 1
  eval "words=($quoted)"
}

check_output_format() {
  case $1 in
    short | short-iso | short-precise | short-monotonic | verbose | export | json | json-pretty | json-sse | cat) ;;
    *) fail "Unknown output format '$1'." ;;
  esac
}
