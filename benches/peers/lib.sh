#!/bin/bash
# Shared by the scripts that start one cluster each for `cargo xtask perf peers`.
#
# A script runs in an empty directory, in namespaces whose end stops its daemons. It reads:
#   SERVICES   any of "block s3 files"
#   PORT       the first of its 100 ports, where S3 is served
#   STORE_MIB  the size of an OSD, and IMAGE_MIB, that of the image rbd/bench
#   OSDS       their number, and CODED, "true" for erasure-coded pools
# It leaves pids/NAME and NAME.log for each daemon, the S3 endpoint in s3.url, and mount/.
set -euo pipefail
: "${SERVICES:?run this script through cargo xtask perf peers}"
mkdir pids mount

ADDRESS=127.0.0.1
# In the format that Garage requires. The others accept any.
ACCESS_KEY=GK0123456789abcdef01234567
SECRET_KEY=$(printf '%064d' 1)

serves() { [[ " $SERVICES " == *" $1 "* ]]; }

# require SOURCE PROGRAM...
require() {
    local program
    for program in "${@:2}"; do
        command -v "$program" >/dev/null || { echo "$program is not on PATH: install $1"; exit 1; }
    done
}

# daemon NAME COMMAND...
daemon() {
    "${@:2}" >"$1.log" 2>&1 &
    echo $! >"pids/$1"
}

# Repeats a command until it succeeds, for at most two minutes.
wait_until() {
    local deadline=$((SECONDS + 120))
    until "$@"; do
        if ((SECONDS > deadline)); then
            tail -n 2 ./*.log
            echo "timed out waiting for: $*"
            exit 1
        fi
        sleep 0.2
    done
}

listens() { (: <>"/dev/tcp/$ADDRESS/$1") 2>/dev/null; }

announce_s3() {
    wait_until listens "$PORT"
    echo "http://$ACCESS_KEY:$SECRET_KEY@$ADDRESS:$PORT" >s3.url
}

# offer_rebuild PROGRAM: leaves the script `rebuild`, which runs one of the next three functions.
# The caller defines `pg_states`, which prints the states of the image's PGs, one in a line.
offer_rebuild() {
    admin=$1
    { echo 'set -euo pipefail'; export -p; declare -p admin; declare -f; echo '"$@"'; } >rebuild
}

fail_osd() {
    wait_until is_clean
    "$admin" osd set noup
    "$admin" osd down 3
    wait_until is_degraded
}

rebuild() {
    "$admin" osd out 3
    wait_until is_clean
}

restore_osd() {
    "$admin" osd unset noup
    "$admin" osd in 3
    sleep 3
    wait_until is_clean
}

is_clean() { [ "$(pg_states | sort -u)" = active+clean ]; }

# The failover has ended, as it has long before a cluster marks an OSD out.
is_degraded() {
    local states
    states=$(pg_states)
    [[ $states == *degraded* ]] && ! grep -qE 'peering|activating|\+wait' <<<"$states"
}
