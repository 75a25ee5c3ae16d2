# Sourced by the scripts beside it: where programs are, processes in a folder, and checks that are counted.

here=$(cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")" && pwd)
TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/nacre/kubernetes
PATH=$TOOLS/conda/bin:$TOOLS/helm/bin:$TOOLS/bin:$PATH
# The API server's own address, also as pods see it: no kube-proxy is needed.
SERVER=127.96.0.1 SERVICES=127.96.0.0/16
# `cluster` sets ROUTED inside its network namespace, where nodes and Services have real addresses.
[ -z "${ROUTED:-}" ] || SERVER=198.18.0.1 SERVICES=198.19.0.0/16
passed=0 failed=0

say() { printf '==> %s\n' "$*" >&2; }
alive() { [ -f "$1" ] && grep -qs '^State:.[^ZX]' "/proc/$(cat "$1")/status"; } # a zombie is not alive
# soon SECONDS COMMAND...: it must hold before long.
soon() {
    local end=$((SECONDS + $1))
    shift
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "not in time: $*"; "$@"; return 1; }
        sleep 0.2
    done
}
# launch FOLDER NAME COMMAND...: in the background, unless it runs.
launch() {
    local folder=$1 name=$2
    shift 2
    mkdir -p "$folder"
    alive "$folder/$name.pid" && return
    setsid "$@" >>"$folder/$name.log" 2>&1 </dev/null &
    echo $! >"$folder/$name.pid"
    disown
}
# stop SIGNAL FOLDER NAME: and wait until it is gone.
stop() {
    alive "$2/$3.pid" || return 0
    kill "-$1" "$(cat "$2/$3.pid")"
    for _ in $(seq 150); do alive "$2/$3.pid" || return 0; sleep 0.2; done
    kill -9 "$(cat "$2/$3.pid")"
}
# check WHAT COMMAND...: one thing that must hold.
check() {
    local what=$1 began=$SECONDS output
    output=$(mktemp)
    shift
    if "$@" >"$output" 2>&1; then
        passed=$((passed + 1)); echo "ok      $what ($((SECONDS - began)) s)"
    else
        failed=$((failed + 1)); echo "FAILED  $what ($((SECONDS - began)) s)"; tail -n 6 "$output" | sed 's/^/        /'
    fi
    rm -f "$output"
}
summary() { printf '\n%d passed, %d failed\n' "$passed" "$failed"; [ "$failed" = 0 ]; }
# block PAGE NUMBER: a code block of a page in docs/, counted from 1.
block() { awk -v wanted="$2" '/^```/ { fences++; next } fences == 2 * wanted - 1' "$here/../../docs/$1"; }
is() { [ "$1" = "$2" ] || { echo "'$1' is not '$2'"; return 1; }; }
# fails WORDS COMMAND...: the command must fail, and say this.
fails() {
    local output
    if output=$("${@:2}" 2>&1); then echo "it succeeded: $output"; return 1; fi
    grep -qF -- "$1" <<<"$output" || { echo "$output"; return 1; }
}
# Writes the sidecars' images to csi-*.tar, under the names that driver.yaml has for them.
sidecar_images() {
    local image name
    grep -oP 'image: \K.*/csi-.*' "$here/../../deploy/kubernetes/driver.yaml" |
        while read -r image; do
            name=$(basename "${image%:*}")
            "$here/image" "$image" "$name.tar" "$name" -- "/usr/bin/$name" || return 1
        done
}
# snapshot_of CLAIM: takes the snapshot "monday".
snapshot_of() {
    kubectl apply -f - <<SNAPSHOT || return 1
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: monday}
spec:
  volumeSnapshotClassName: nacre
  source: {persistentVolumeClaimName: $1}
SNAPSHOT
    kubectl wait volumesnapshot/monday --for 'jsonpath={.status.readyToUse}=true' --timeout 60s
}
