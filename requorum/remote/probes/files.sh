# shellcheck shell=bash
# Prints one line about the file $1: its content, or why it cannot be read. $2 is its path, if it was moved.
print_content() {
  local content
  if content=$(base64 -w0 -- "${2:-$1}" 2>&1); then
    echo "file=$content $1"
  elif [[ $content == *': No such file or directory' ]]; then
    echo "missing=$1"
  else
    echo "unreadable=$1: ${content##*: }"
  fi
}
