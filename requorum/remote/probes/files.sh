# shellcheck shell=bash
# Print one line about a file: its content, or why it cannot be read. files.py parses it.
# The second argument is where the file is now, if it was moved.
print_content() {
    local name=$1 location=${2:-$1}
    local content
    if content=$(base64 -w0 -- "$location" 2>&1); then
        echo "file=$content $name"
    # Only this error shows that the file is absent. A test with -e would also fail on an I/O error.
    elif [[ $content == *': No such file or directory' ]]; then
        echo "missing=$name"
    else
        echo "unreadable=$name: ${content##*: }"
    fi
}
