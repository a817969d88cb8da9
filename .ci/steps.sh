# shellcheck shell=bash
# What the scripts of .ci share: where things lie, how tools are installed, how steps run and are counted.
# Sourced, never run. A script that sources this defines one function for each step and then calls `steps`.
set -euo pipefail
invocation=("$(realpath -- "$0")" "$@")
cd "$(dirname -- "${BASH_SOURCE[0]}")/.."

# Builds lie outside the checkout, so that a second run is quick.
cache=${WARREN_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/warren}
target=$cache/target
export WARREN_CACHE=$cache CARGO_TARGET_DIR=$target CARGO_TERM_COLOR=never
# Many tests wait for nodes that they have started, so there may be more of them than cores.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((2 * $(nproc)))}
mkdir -p "$cache"

# What the function of each step gets as its arguments.
step_options=()

# Steps that only compute. `steps` runs them in the background, on the processor time that the later steps leave idle.
background_steps=()

# A program that leaves a check out prints "skipped: WHAT AND WHY", in any language. `steps` finds that in its output.
skip() { printf 'skipped: %s\n' "$*"; }

# Installs the Debian packages that are missing. Arguments: pairs of a command and the package that brings it.
need() {
    local missing=()
    while [ $# -gt 0 ]; do
        command -v "$1" >/dev/null || missing+=("$2")
        shift 2
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
        echo "missing: ${missing[*]}; installing them needs root and apt-get" >&2
        return 1
    fi
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

# from_conda PROGRAM VERSION: puts conda-forge's build of a program that Debian lacks on the path. Without micromamba it
# installs nothing, and the caller finds the machine's own program or none.
from_conda() {
    local prefix=$cache/$1-$2
    if [ ! -x "$prefix/bin/$1" ] && command -v micromamba >/dev/null; then
        micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$1=$2"
    fi
    PATH=$prefix/bin:$PATH
}

# rust_component NAME PROGRAM: has rustup install a part of the toolchain whose program is missing.
rust_component() { "$2" --version >/dev/null 2>&1 || rustup component add "$1"; }

# beside COMMAND...: starts it in the background. `await` prints the output of each, and fails if one has failed.
started=()
beside() {
    local output
    output=$(mktemp)
    "$@" >"$output" 2>&1 &
    started+=("$!" "$output" "$*")
}

await() {
    local status=0
    set -- "${started[@]}"
    started=()
    while [ $# -gt 0 ]; do
        if wait "$1"; then echo "-- $3"; else echo "-- FAILED: $3"; status=1; fi
        cat "$2"
        rm "$2"
        shift 3
    done
    return "$status"
}

# choose_steps [--list | NAME...]: sets `chosen` to the steps that a command line names, or to the script's array ALL.
# shellcheck disable=SC2034
choose_steps() {
    local name
    if [ "$*" = --list ]; then echo "${ALL[*]}"; exit; fi
    for name; do
        [[ $name != *' '* && " ${ALL[*]} " = *" $name "* ]] && continue
        echo "${0##*/}: no step is called '$name'; there are: ${ALL[*]}" >&2
        exit 2
    done
    if [ $# = 0 ]; then chosen=("${ALL[@]}"); else chosen=("$@"); fi
}

# chose_only NAME...: whether `chosen` has no other step.
chose_only() {
    local name
    for name in "${chosen[@]}"; do [[ " $* " == *" $name "* ]] || return 1; done
}

# steps NAME...: runs each function as a step, and ends with a table of them, slowest first. A step that fails does not
# keep the others from running. A step that left anything out counts as skipped, unless it also failed.
#
# Exit code 1 if a step failed. If WARREN_ALLOWED_SKIPS names a file, also if a skip is not a line of that file.
steps() {
    if [ -n "${WARREN_CI_STEP-}" ]; then
        local step=$WARREN_CI_STEP
        unset WARREN_CI_STEP
        "$step" "${step_options[@]}"
        return
    fi
    local name seconds verdict table='' skips=() status=0 begun=$SECONDS records deferred=() lane=''
    local -A count=([passed]=0 [FAILED]=0 [skipped]=0)
    records=$(mktemp -d)
    for name; do
        ! is_background_step "$name" || deferred+=("$name")
    done
    for name; do
        if ! is_background_step "$name"; then
            printf '\n== %s\n' "$name"
            record_step "$name"
            count_step "$name"
        elif [ -z "$lane" ]; then
            run_in_background "${deferred[@]}" &
            lane=$!
        fi
    done
    [ -z "$lane" ] || wait "$lane"
    for name in "${deferred[@]}"; do
        printf '\n== %s\n' "$name"
        cat "$records/$name.output"
        count_step "$name"
    done
    rm -r "$records"
    printf '\n%8s  %s\n' seconds step
    printf '%s' "$table" | sort -rn | while read -r seconds name verdict; do
        printf '%8d  %-16s %s\n' "$seconds" "$name" "$verdict"
    done
    printf '%8d  all\n' $((SECONDS - begun))
    report_skips "${skips[@]}" || status=1
    printf '\n%d passed, %d failed, %d skipped\n' "${count[passed]}" "${count[FAILED]}" "${count[skipped]}"
    return "$status"
}

is_background_step() { [[ " ${background_steps[*]} " == *" $1 "* ]]; }

# record_step NAME: runs a step, and leaves its output, verdict and seconds in the folder `records`.
record_step() {
    local began=$SECONDS verdict=passed
    run_step "$1" | tee "$records/$1.output" || verdict=FAILED
    echo "$verdict $((SECONDS - began))" >"$records/$1.result"
}

# run_in_background NAME...: for a subshell, which it gives the lowest priority.
run_in_background() {
    local name
    chrt --idle --pid 0 "$BASHPID"
    for name; do record_step "$name" >/dev/null; done
}

# count_step NAME: adds a recorded step to the results of `steps`.
count_step() {
    local verdict seconds reason
    read -r verdict seconds <"$records/$1.result"
    [ "$verdict" != FAILED ] || status=1
    while read -r _ reason; do
        skips+=("$1: $reason")
        [ "$verdict" = FAILED ] || verdict=skipped
    done < <(LC_ALL=C grep -ao 'skipped: .*' "$records/$1.output" | awk '!seen[$0]++')
    count[$verdict]=$((count[$verdict] + 1))
    printf '== %s: %s after %d s\n' "$1" "$verdict" "$seconds"
    table+="$seconds $1 $verdict"$'\n'
}

# Each step is a process of its own: the same script again, with WARREN_CI_STEP in its environment. `set -e` holds in
# there, as it would not in a function that stands in a condition.
#
# The output ends at a mark, because a process that the step leaves behind would keep the pipe open.
run_step() {
    local mark="end of a step of process $$" status=0
    {
        WARREN_CI_STEP=$1 "$BASH" "${invocation[@]}" 2>&1 || status=$?
        echo "$mark"
        exit "$status"
    } | LC_ALL=C sed -u "/^$mark/Q; /$mark/{s///;q}"
}

# report_skips SKIP...: lists them, and fails if one is not allowed.
report_skips() {
    local line status=0
    [ $# = 0 ] || printf '\nLeft out:\n'
    for line; do
        echo "  $line"
        if [ -n "${WARREN_ALLOWED_SKIPS-}" ] && ! grep -qxF -- "$line" "$WARREN_ALLOWED_SKIPS"; then
            echo "    NOT ALLOWED: provide what is missing, or add the line above to $WARREN_ALLOWED_SKIPS"
            status=1
        fi
    done
    return "$status"
}

# with_older COMMAND...: builds the previous release, and gives it to the command as --older.
with_older() {
    local older
    older=$(tests/system/interop/older)
    case $older in
        skipped*) echo "$older" ;;
        *) "$@" --older "$older" ;;
    esac
}

# ignored_tests OPTION...: runs tests that are ignored because they need root or a program, and that fail without it.
# Left out are those that another test starts in a process of its own, and those that `.ci/nightly` runs.
ignored_tests() {
    if [ "$(id -u)" != 0 ]; then
        skip "tests that are ignored: most of them need root"
        return
    fi
    cargo test --locked --workspace --tests --no-fail-fast -- --skip child --skip gateways:: "$@"
}

# check_features FEATURE...: clippy for a build that has only that feature, in which a forgotten gate shows.
check_features() {
    local feature
    for feature; do
        echo "-- $feature"
        CARGO_INCREMENTAL=0 cargo clippy --locked --no-default-features --features "$feature" -- -D warnings
    done
}
