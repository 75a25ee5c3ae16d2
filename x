#!/usr/bin/env bash
# The project's front door.
#   ./x up [OPTION...]   a running cluster on this machine, with an image, a mount, S3 and the dashboard
#   ./x down             stops it (the data stays; `./x up` resumes it)
#   ./x test             lints, unit tests, a few simulator seeds and end-to-end tests of every interface
#   ./x test --slow      all other tests of the crates and end-to-end programs, with mutants and drills
#   ./x test NAME[::TEST]...   these parts, or their tests whose names begin with TEST; `--list` names the parts.
#                        `--ignored` runs their ignored tests instead, and `--build` only builds them
#   ./x check            only the lints
#   ./x suites [NAME...] the long suites, on the working tree; `--list` names them
#   ./x release [NAME...]   the gate: every suite that this commit has not passed yet; `--help` has its options
#   ./x build            the release binary
#   ./x package          a tarball and the Debian packages of it, or of $NACRE_BIN, each with a checksum file;
#                        prints their paths last
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")"

# Outside the checkout, so that a fresh clone finds the dependencies that another one has built.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/nacre/target}"
NACRE="$CARGO_TARGET_DIR/debug/nacre"
RELEASE="$CARGO_TARGET_DIR/release/nacre"
DEV_DIR="${NACRE_DEV_DIR:-${XDG_STATE_HOME:-$HOME/.local/state}/nacre/dev}"

BUILD_PACKAGES=(build-essential pkg-config protobuf-compiler libclang-dev clang)
UP_PACKAGES=(libnbd-bin qemu-utils)
DEB_PACKAGES=(binutils dpkg-dev git)
LINT_PACKAGES=(git mypy node-typescript pycodestyle pyflakes3 shellcheck)
TEST_PACKAGES=(acl attr ceph-base cryptsetup-bin curl fio git libnbd-bin openssl qemu-utils fuse3 e2fsprogs xfsprogs btrfs-progs mount
    fdisk iproute2 libisal2 nftables prometheus python3 python3-boto3 python3-libnbd rclone restic rsync s3cmd sqlite3
    libcephfs-dev librbd-dev python3-cephfs python3-rbd qemu-block-extra)
OPTIONAL_TEST_PACKAGES=(awscli chromium chromium-driver python3-selenium)

# The memory of one compiler process at its peak, and disk space in GB.
JOB_MB=1500 UP_GB=5 TEST_GB=20 CLUSTER_GB=5
# CPU seconds on an AMD EPYC, on which the compilation in `duration` takes PROBE_MS.
PROBE_MS=230 ROCKSDB_SECONDS=125 BINARY_SECONDS=1240 RELEASE_ROCKSDB_SECONDS=420 RELEASE_SECONDS=2150
STATIC_SECONDS=200 TEST_SECONDS=1150 SLOW_TEST_SECONDS=4450

# shellcheck source=xtask/packages
. xtask/packages
refuse() { printf 'x: %s\n' "$*" >&2; exit 2; }

# need_disk GB WHAT FOLDER VARIABLE. What several calls need on one file system adds up.
declare -A needed_gb
need_disk() {
    local folder=$3 free place
    until [ -d "$folder" ]; do folder=$(dirname "$folder"); done
    read -r free place < <(df -k --output=avail,target "$folder" | tail -1)
    needed_gb[$place]=$((${needed_gb[$place]:-0} + $1))
    [ $((free >> 20)) -ge "${needed_gb[$place]}" ] ||
        die "$place has $((free >> 20)) GB free, and needs ${needed_gb[$place]} GB with $2: make room, or set $4 to another disk"
}

# Refuses a machine that cannot finish, before anything is installed or built. GB is the disk space for a first build.
need_machine() {
    local gb=$1 wanted version folder=$CARGO_TARGET_DIR memory limit
    wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    version=$(command -v cargo >/dev/null && rustc --version 2>/dev/null | cut -d' ' -f2) ||
        die "Rust is missing: install $wanted or newer from https://rustup.rs"
    printf '%s\n' "$wanted" "$version" | sort -CV ||
        die "Rust $version is too old: Nacre needs $wanted or newer, which 'rustup update' installs"

    [ -d "$folder" ] && gb=$((gb - $(du -s -BG "$folder" 2>/dev/null | cut -dG -f1 || true)))
    need_disk $((gb > 1 ? gb : 1)) "the build" "$folder" CARGO_TARGET_DIR

    memory=$(awk '/^MemAvailable/ { print int($2 / 1024) }' /proc/meminfo)
    # A container sees the memory of its host there.
    for limit in /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes; do
        limit=$(cat "$limit" 2>/dev/null) || continue
        [[ ! $limit =~ ^[0-9]+$ ]] || memory=$((limit >> 20 < memory ? limit >> 20 : memory))
    done
    [ "$memory" -ge "$JOB_MB" ] ||
        die "the build needs $JOB_MB MB of memory and $memory MB are available: stop other programs, or use a larger machine"
    export CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-$((memory / JOB_MB < $(nproc) ? memory / JOB_MB : $(nproc)))}
}

# Prints how long work of this many CPU seconds on that EPYC takes here. The compiler itself measures the CPU, because
# other programs gain more from a newer one than it does. It runs once on each core, because cores may share their units.
duration() {
    local LC_ALL=C TIMEFORMAT=%3U probe cores=$CARGO_BUILD_JOBS
    local source='pub fn f(m: &mut std::collections::BTreeMap<u64, String>) { m.insert(1, String::new()); m.remove(&2); }'
    # Crates wait for each other, so further cores add little.
    [[ $cores =~ ^[1-4]$ ]] || cores=4
    # The compiler makes temporary files in its working directory, which the gate would take for edits.
    probe=$({
        time {
            for _ in $(seq "$cores"); do
                for _ in 1 2 3; do env -C /tmp rustc -O --crate-type lib --emit obj=- - <<<"$source" &>/dev/null || true; done &
            done
            wait
        }
    } 2>&1)
    probe=$((10#${probe//[.,]/} / cores / 3))
    echo "about $(($1 * probe / PROBE_MS / cores / 60 + 1)) minutes"
}

# Prints the CPU seconds that remain for the binary of a profile, or 0 if only changes need compiling.
work_left() {
    local seconds=0
    if [ "$1" = release ]; then
        runtime/rocksdb/build --release --is-built >/dev/null || seconds=$RELEASE_ROCKSDB_SECONDS
        [ -x "$RELEASE" ] || seconds=$((seconds + RELEASE_SECONDS))
    else
        runtime/rocksdb/build --is-built >/dev/null || seconds=$ROCKSDB_SECONDS
        [ -x "$NACRE" ] || seconds=$((seconds + BINARY_SECONDS))
    fi
    echo "$seconds"
}

# RocksDB's library, compiled once for all build directories of this machine. Where that fails, cargo compiles it itself.
rocksdb() {
    [ -z "${ROCKSDB_LIB_DIR:-}" ] || return 0
    local folder
    if folder=$(CARGO_TERM_QUIET=true runtime/rocksdb/build "$@"); then
        export ROCKSDB_LIB_DIR=$folder ROCKSDB_STATIC=1
    else
        say "RocksDB could not be compiled ahead: cargo does it now, which takes ten times as long"
    fi
}

# count_crates TOTAL reads cargo's output. Debian's default awk would hold it back for minutes.
count_crates() {
    local verb name crates=0
    while read -r verb name _; do
        [ "$verb" = Compiling ] || continue
        crates=$((crates + 1))
        if [ -t 2 ]; then
            printf '\r\033[K    %d of at most %d crates: %s' "$crates" "$1" "$name"
        elif ((crates % 50 == 0)); then
            printf '    %d of at most %d crates\n' "$crates" "$1"
        fi
    done
    [ ! -t 2 ] || printf '\r\033[K'
}

# Runs cargo and says in one line how far it is; shows all that it said if it fails.
progress() {
    local log total
    log=$(mktemp)
    total=$(cargo tree --locked -p nacre -e normal,build --prefix none 2>/dev/null | sed 's/ (.*//' | sort -u | wc -l) || true
    if "$@" 2>&1 | tee "$log" | count_crates "$total" >&2; then
        rm -f "$log"
    else
        cat "$log" >&2
        rm -f "$log"
        return 1
    fi
}

# build dev|release
build() {
    local seconds folder=${NACRE%/*}
    need_machine "$UP_GB"
    need "${BUILD_PACKAGES[@]}" "${@:2}"
    xtask/own-target
    seconds=$(work_left "$1")
    if [ "$seconds" = 0 ]; then
        say "compiling what has changed"
    else
        say "building Nacre: expect $(duration "$seconds")"
    fi
    if [ "$1" = release ]; then
        rocksdb --release
        progress cargo build --release -p nacre -p nacre-libceph
        folder=${RELEASE%/*}
    else
        rocksdb
        # The tests need this feature, and would compile most dependencies again for it.
        progress cargo build -p nacre -p nacre-libceph --features tokio/test-util
    fi
    gateway/libceph/link "$folder/libnacre_libceph.so" ../nacre "$folder/ceph"
}

# The program checks values exactly, but only once it is built.
check_up_value() {
    case $1 in
        --osds) [[ $2 =~ ^([1-9]|[1-5][0-9]|6[0-4])$ ]] || refuse "$1 takes a number from 1 to 64, not '$2'" ;;
        --mons) [[ $2 == [135] ]] || refuse "$1 takes 1, 3 or 5, not '$2'" ;;
        --size) [[ $2 == [0-9]* && ! $2 =~ ^[0-9]{1,3}([kKmM].*)?$ ]] || refuse "$1 takes a size of at least 1G, not '$2'" ;;
        --s3-port | NACRE_S3_PORT) [[ $2 =~ ^[0-9]{1,5}$ && $((10#$2)) -lt 65536 ]] || refuse "$1 takes a port number, not '$2'" ;;
    esac
}

# Fails unless `nacre dev up` takes these options. Its reference page is generated from the program.
check_up_options() {
    local known
    known=$(sed -n '/^### nacre dev up$/,/^### nacre dev down$/s/^| .\(--[^|]*\). |.*/\1/p' docs/reference/cli.md | grep -v '^--d[ie]')
    while [ $# -gt 0 ]; do
        if grep -qxF -- "$1" <<<"$known"; then
            shift
        elif [[ $'\n'$known == *$'\n'"${1%%=*} <"* ]]; then
            [[ $1 != *=* ]] || set -- "${1%%=*}" "${1#*=}" "${@:2}"
            [ $# -gt 1 ] || refuse "the option $1 needs a value"
            check_up_value "$1" "$2"
            shift 2
        else
            refuse "'./x up' does not take '$1': its options are $(paste -sd' ' <<<"$known")"
        fi
    done
}

up() {
    check_up_options "$@"
    check_up_value NACRE_S3_PORT "${NACRE_S3_PORT:-0}"
    [[ -e $DEV_DIR/dev.json || $* == *--osds* || $* == *--size* ]] ||
        need_disk "$CLUSTER_GB" "the cluster" "$DEV_DIR" NACRE_DEV_DIR
    # Whoever is not root mounts with its help.
    [ "$(id -u)" = 0 ] || UP_PACKAGES+=(fuse3)
    build dev "${UP_PACKAGES[@]}"
    say "starting a cluster in $DEV_DIR"
    "$NACRE" dev up --demo --dir "$DEV_DIR" ${NACRE_S3_PORT:+--s3-port "$NACRE_S3_PORT"} "$@"
}

down() {
    local program
    # The `./x up` of earlier releases built the release binary. Their oldest would leave the gateways behind.
    for program in "$NACRE" "$RELEASE"; do
        [[ ! -x $program || $("$program" dev up --help) != *--demo* ]] || exec "$program" dev down --dir "$DEV_DIR"
    done
    [ -d "$DEV_DIR" ] || die "there is no cluster in $DEV_DIR: './x up' starts one"
    build dev
    "$NACRE" dev down --dir "$DEV_DIR"
}

# Reads paths and prints them again. `sha256sum -c FILE.sha256` then verifies a download of each.
write_checksums() {
    local path
    while IFS= read -r path; do
        (cd "${path%/*}" && sha256sum "${path##*/}") >"$path.sha256"
        printf '%s\n' "$path"
    done
}

package() {
    local static=${NACRE_BIN:-} library
    [[ -e .git || (${DEBFULLNAME:-} && ${DEBEMAIL:-}) ]] ||
        die "this is not a git checkout: name the package's maintainer in DEBFULLNAME and DEBEMAIL"
    if [ -n "$static" ]; then
        need "${DEB_PACKAGES[@]}"
    else
        build release "${DEB_PACKAGES[@]}"
        say "linking the static binary: expect $(CARGO_BUILD_JOBS=1 duration "$STATIC_SECONDS")"
        static=$(deploy/tarball/link "$CARGO_TARGET_DIR/tarball")
    fi
    say "building the packages"
    if [[ -n ${NACRE_BIN:-} && $(readelf --program-headers "$static" 2>&1) == *INTERP* ]]; then
        say "there is no tarball, because $NACRE_BIN needs shared libraries"
    else
        deploy/tarball/build "$static" "$CARGO_TARGET_DIR/tarball" | write_checksums
    fi
    library=$(dirname "${NACRE_BIN:-$RELEASE}")/libnacre_libceph.so
    [ -f "$library" ] || { say "there is no package of Ceph's libraries, because $library is missing"; library=; }
    deploy/debian/build "${NACRE_BIN:-$RELEASE}" "$CARGO_TARGET_DIR/debian" ${library:+"$library"} | write_checksums
}

# The names that `./x test` takes: crates, end-to-end programs and the commands in xtask/src/test_run/parts.rs.
parts() {
    {
        sed -n 's/^name = "\(nacre-\(.*\)\|\(nacre\)\)"$/\2\3/p' Cargo.lock
        dirname tests/*/main.rs | cut -d/ -f2
        printf '%s\n' crates docs end-to-end gate lints seeds semver short-sweep sweep
    } | sort -u
}

run_tests() {
    local argument name='' seconds=$TEST_SECONDS
    for argument in "$@"; do
        case $argument in
            --list) parts; return ;;
            --slow) seconds=$SLOW_TEST_SECONDS ;;
            --build | --ignored) ;;
            *)
                parts | grep -xF -- "${argument%%::*}" >/dev/null ||
                    refuse "no part of the tests is called '${argument%%::*}': './x test --list' names them"
                name+=${argument%%::*}
                ;;
        esac
    done
    need_machine "$TEST_GB"
    need "${BUILD_PACKAGES[@]}" "${LINT_PACKAGES[@]}"
    if [ "$name" != lints ]; then
        need "${TEST_PACKAGES[@]}"
        want "${OPTIONAL_TEST_PACKAGES[@]}"
    fi
    xtask/own-target
    [ -n "$name" ] || say "building and running the tests: expect at most $(duration $((seconds + $(work_left dev))))"
    # What a failure says is not to drown in addresses.
    export RUST_BACKTRACE=0 AWS_EC2_METADATA_DISABLED=true
    # With the binary's features, so that their common dependencies are compiled once.
    cargo build --quiet -p nacre-xtask -p nacre --features tokio/test-util --bin nacre-xtask
    "$CARGO_TARGET_DIR/debug/nacre-xtask" test "$@"
}

# gate release|suites ARGUMENT...
gate() {
    need git python3
    exec tests/gate/run "$@"
}

usage() { sed -n '2,/^[^#]/s/^# \{0,1\}//p' x; }

command=${1:-help}
[ $# = 0 ] || shift
[[ $command != release && $command != suites ]] || gate "$command" "$@"
case " $command $* " in *" help "* | *" --help "* | *" -h "*) usage; exit ;; esac
case $command in
    up) up "$@" ;;
    test) run_tests "$@" ;;
    down | build | package | check)
        [ $# = 0 ] || refuse "'./x $command' takes no argument, and got '$1'"
        case $command in
            down) down ;;
            build) build release ;;
            package) package ;;
            check) run_tests lints ;;
        esac
        ;;
    *) refuse "there is no command '$command': './x help' lists them" ;;
esac
