# shellcheck shell=bash
# The sync of uutils ignores its operands and reports no write error. Perl can call fsync, and Ubuntu always has it.
# Older releases of uutils print no name, only a version such as "sync 0.0.17".
if [[ $(sync --version 2> /dev/null) =~ uutils|sync\ 0\. ]] && perl -MFcntl -MIO::Handle -e 1 2> /dev/null; then
    sync() {
        # Only the flushing of named files is replaced. Perl would take an option for a path.
        if [[ $# = 0 || $1 == -* ]]; then
            command sync "$@"
            return
        fi
        perl -MFcntl -MIO::Handle -e '
            my $code = 0;
            for my $path (@ARGV) {
                my $file;
                next if sysopen($file, $path, O_RDONLY | O_NONBLOCK) && IO::Handle::sync($file);
                warn "sync: cannot flush $path: $!\n";
                $code = 1;
            }
            exit $code' -- "$@"
    }
    export -f sync
fi
