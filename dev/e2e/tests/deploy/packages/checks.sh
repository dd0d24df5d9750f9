# shellcheck shell=bash
# Checks for scripts that run with `set -e`.

# `set -e` ignores a command after `!`.
fails() { ! "$@"; }
contains() { grep -- "$1" >&2; }

eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        ((SECONDS < deadline))
        sleep 0.2
    done
}
