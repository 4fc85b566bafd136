#!/bin/sh
# Print what decides etcd's settings in this container: variables, files, and the command of a running etcd.
# Only the given variables are printed with their values. A line feed within a value becomes the byte 1.
# Usage: settings.sh [VARIABLE | /PATH]...
wanted=" $* "
# Without tr, the output would look complete, but have no variables.
command -v tr > /dev/null || exit 1

print_environment() {
    tr '\n\000' '\001\n' < "$2/environ" | while IFS= read -r entry; do
        case $wanted in
            *" ${entry%%=*} "*) printf '%s %s\n' "$1" "$entry" ;;
            *) printf '%s %s\n' "$1" "${entry%%=*}" ;;
        esac
    done
}

echo "directory $PWD"
print_environment env /proc/$$
for process in /proc/[0-9]*; do
    read -r program 2> /dev/null < "$process/comm" || continue
    # A process whose environment cannot be read would seem to have no variables.
    if [ "$program" = etcd ] && head -c 1 "$process/environ" > /dev/null 2>&1; then
        print_environment etcd-env "$process"
        tr '\n\000' '\001\n' < "$process/cmdline" | sed 's/^/argument /'
        break
    fi
done
for path; do
    # An argument without a leading slash is a variable's name.
    if [ "$path" != "${path#/}" ] && [ -f "$path" ] && [ -r "$path" ] && [ "$(wc -c < "$path")" -lt 60000 ]; then
        printf 'file %s\001%s\n' "$path" "$(tr '\n' '\001' < "$path")"
    fi
done
echo end
