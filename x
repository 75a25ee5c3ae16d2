#!/usr/bin/env bash
# The project's front door.
#   ./x up      a running cluster on this machine, with an image, a mount, S3 and the dashboard
#   ./x down    stops it (the data stays; `./x up` resumes it)
#   ./x test    what CI runs: lints, and all tests but the long suites
#   ./x suites  the long suites; `--list` names them
#   ./x build   the release binary
#   ./x package a Debian package of it, or of $NACRE_BIN; prints its path last
#   ./x check   formatting and lints
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")"

# Outside the checkout, so that a fresh clone finds the dependencies that another one has built.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/nacre/target}"
NACRE="$CARGO_TARGET_DIR/release/nacre"
DEV_DIR="${NACRE_DEV_DIR:-${XDG_STATE_HOME:-$HOME/.local/state}/nacre/dev}"

BUILD_PACKAGES=(build-essential pkg-config protobuf-compiler libclang-dev)
UP_PACKAGES=(libnbd-bin qemu-utils)
DEB_PACKAGES=(binutils dpkg-dev git)
LINT_PACKAGES=(git node-typescript pycodestyle pyflakes3 shellcheck)
TEST_PACKAGES=(acl attr ceph-base curl fio git libnbd-bin openssl qemu-utils fuse3 e2fsprogs xfsprogs btrfs-progs mount
    fdisk iproute2 nftables python3 python3-boto3 python3-libnbd rclone restic rsync s3cmd sqlite3)
OPTIONAL_TEST_PACKAGES=(awscli chromium chromium-driver python3-selenium)

say() { printf '\033[1m==> %s\033[0m\n' "$*" >&2; }
die() { printf 'x: %s\n' "$*" >&2; exit 1; }

has() { PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null; }

# Whether what a Debian package provides is on this machine, however it got there.
provided() {
    case $1 in
        build-essential) has cc && has c++ && has make ;;
        protobuf-compiler) has protoc ;;
        libclang-dev) compgen -G "${LIBCLANG_PATH:-/usr/lib*}/libclang.so*" >/dev/null ;;
        libnbd-bin) has nbdinfo && has nbdcopy ;;
        qemu-utils) has qemu-img ;;
        acl) has setfacl ;;
        attr) has setfattr ;;
        ceph-base) has crushtool ;;
        chromium-driver) has chromedriver ;;
        fdisk) has sfdisk ;;
        fuse3) has fusermount3 ;;
        e2fsprogs) has mkfs.ext4 ;;
        xfsprogs) has mkfs.xfs ;;
        btrfs-progs) has mkfs.btrfs ;;
        mount) has mount && has losetup ;;
        iproute2) has ip ;;
        node-typescript) has tsc ;;
        nftables) has nft ;;
        python3-libnbd) /usr/bin/python3 -c 'import nbd' 2>/dev/null ;;
        # The tests of the manual run with only /usr/bin in their PATH.
        awscli) [ -x /usr/bin/aws ] ;;
        python3-*) /usr/bin/python3 -c "import ${1#python3-}" 2>/dev/null ;;
        *) has "$1" ;;
    esac || dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep -q 'install ok installed'
}

# Installs the Debian packages that are missing, and says which.
need() {
    local missing=() package
    for package in "$@"; do
        provided "$package" || missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    command -v apt-get >/dev/null || die "please install: ${missing[*]} (this script knows only Debian's and Ubuntu's apt-get)"
    local root=()
    if [ "$(id -u)" != 0 ]; then
        command -v sudo >/dev/null || die "please install as root: apt-get install ${missing[*]}"
        root=(sudo)
    fi
    say "installing ${missing[*]}"
    "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}" >&2 && return 0
    "${root[@]}" apt-get update -q >&2
    "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}" >&2
}

# Like `need`, for packages that some distributions do not have. Their tests say that they are skipped.
want() {
    local available=() package
    for package in "$@"; do
        provided "$package" && continue
        if has apt-cache && [[ $(LC_ALL=C apt-cache policy "$package") == *"Candidate: "[0-9]* ]]; then
            available+=("$package")
        else
            say "there is no package $package: the tests that use it are skipped"
        fi
    done
    need "${available[@]}"
}

# Like `need`, for a server that the tests start themselves. Debian would start it on all interfaces.
need_server() {
    provided "$1" && return
    if ! has apt-get || ! has systemctl; then
        need "$1"
        return
    fi
    local root=()
    [ "$(id -u)" = 0 ] || root=(sudo)
    "${root[@]}" systemctl --quiet mask "$1" || die "please install as root: apt-get install $1"
    need "$1"
    "${root[@]}" systemctl --quiet unmask "$1"
    "${root[@]}" systemctl --quiet disable "$1"
}

need_rust() {
    command -v cargo >/dev/null || die "Rust is missing: install it from https://rustup.rs (1.95 or newer)"
}

# RocksDB's library, compiled once for all build directories of this machine. Where that fails, cargo compiles it itself.
rocksdb() {
    [ -z "${ROCKSDB_LIB_DIR:-}" ] || return 0
    local folder
    if folder=$(runtime/rocksdb/build); then
        export ROCKSDB_LIB_DIR=$folder ROCKSDB_STATIC=1
    else
        say "RocksDB could not be compiled ahead: cargo does it now, which takes two to three times as long"
    fi
}

# Cargo tells the crates of two checkouts apart by nothing but the times of their files, and would
# take what the other one built for its own. So crates of ours are kept for one checkout at a time.
own_target() {
    local owner="$CARGO_TARGET_DIR/checkout" host
    [ "$(cat "$owner" 2>/dev/null)" != "$PWD" ] || return 0
    if [ -d "$CARGO_TARGET_DIR" ]; then
        host=$(rustc -vV | sed -n 's/^host: //p')
        cargo clean -q --workspace
        cargo clean -q --workspace --release
        # Where `cargo xtask fuzz` builds.
        cargo clean -q --workspace --profile fuzz --target "$host" --target-dir "$CARGO_TARGET_DIR/fuzz"
    fi
    mkdir -p "$CARGO_TARGET_DIR"
    echo "$PWD" >"$owner"
}

# Runs cargo and says in one line how far it is; shows all that it said if it fails.
progress() {
    local log total
    log=$(mktemp)
    total=$(cargo tree --locked -p nacre -e normal,build --prefix none 2>/dev/null | sed 's/ (.*//' | sort -u | wc -l)
    if "$@" 2>&1 | tee "$log" | awk -v total="$total" -v tty="$([ -t 2 ] && echo 1)" '
        /^ *Compiling/ {
            crates++
            if (tty) printf "\r\033[K    %d of at most %d crates: %s", crates, total, $2
            else if (crates % 50 == 0) printf "    %d of at most %d crates\n", crates, total
            fflush()
        }
        END { if (tty && crates) printf "\r\033[K" }' >&2
    then
        rm -f "$log"
    else
        cat "$log" >&2
        rm -f "$log"
        return 1
    fi
}

build() {
    need "${BUILD_PACKAGES[@]}"
    need_rust
    own_target
    say "building the release binary (the first time on a machine that takes a while)"
    rocksdb
    progress cargo build --release -p nacre
}

up() {
    need "${BUILD_PACKAGES[@]}" "${UP_PACKAGES[@]}"
    # Whoever is not root mounts with its help.
    [ "$(id -u)" = 0 ] || need fuse3
    build
    say "starting a cluster in $DEV_DIR"
    "$NACRE" dev up --demo --dir "$DEV_DIR" ${NACRE_S3_PORT:+--s3-port "$NACRE_S3_PORT"} "$@"
}

down() {
    # The binary of an earlier release would leave the mount and the gateways behind.
    [[ ! -x $NACRE || $("$NACRE" dev up --help) == *--demo* ]] || build
    "$NACRE" dev down --dir "$DEV_DIR"
}

package() {
    need "${DEB_PACKAGES[@]}"
    need_rust
    [ -n "${NACRE_BIN:-}" ] || build
    say "building the Debian package"
    deploy/debian/build "${NACRE_BIN:-$NACRE}" "$CARGO_TARGET_DIR/debian"
}

check() {
    need "${BUILD_PACKAGES[@]}" "${LINT_PACKAGES[@]}"
    need_rust
    own_target
    rocksdb
    say "formatting and lints"
    .ci/lint
}

# One build serves all tests: another selection of crates or features would compile most of them again.
TEST_BUILD=(--workspace --exclude nacre-benches --features nacre-xtask/mutants)

run_tests() {
    need "${BUILD_PACKAGES[@]}" "${LINT_PACKAGES[@]}" "${TEST_PACKAGES[@]}"
    need_server prometheus
    want "${OPTIONAL_TEST_PACKAGES[@]}"
    need_rust
    own_target
    rocksdb
    # What a failure says is not to drown in addresses.
    export RUST_BACKTRACE=0 AWS_EC2_METADATA_DISABLED=true
    # CI compiles each crate once, and runs no debugger.
    [ -z "${CI:-}" ] || export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
    local artifacts="$CARGO_TARGET_DIR/tests.json" xtask="$CARGO_TARGET_DIR/debug/nacre-xtask" lints=true
    say "1/3 formatting and lints"
    .ci/lint || lints=false
    say "2/3 building the earlier releases and the tests (after $SECONDS s)"
    tests/upgrade/run --build
    cargo build "${TEST_BUILD[@]}" --bins --tests --message-format json-render-diagnostics >"$artifacts"
    say "3/3 running the tests (after $SECONDS s)"
    "$xtask" test "$artifacts" "lints=$lints" \
        "simulator sweep=$(printf %q "$xtask") sim --seeds ${NACRE_SIM_SEEDS:-40} --minutes ${NACRE_SIM_MINUTES:-25}" \
        "metrics=NACRE_BIN=$(printf %q "$CARGO_TARGET_DIR/debug/nacre") tests/metrics/run" \
        "examples in docs=cargo test --quiet --doc ${TEST_BUILD[*]}"
}

suites() {
    [ "${1:-}" != --list ] || exec tests/suites --list
    need "${TEST_PACKAGES[@]}"
    need_server prometheus
    need_server prometheus-node-exporter
    want "${OPTIONAL_TEST_PACKAGES[@]}" ceph-grafana-dashboards lintian mmdebstrap
    build
    PATH=$(dirname "$NACRE"):$PATH tests/suites "$@"
}

case "${1:-help}" in
    up) shift; up "$@" ;;
    down) down ;;
    test) run_tests ;;
    suites) shift; suites "$@" ;;
    build) build ;;
    package) package ;;
    check) check ;;
    *) sed -n '2,9s/^# \{0,1\}//p' "$0"; [ "${1:-help}" = help ] || exit 2 ;;
esac
