# shellcheck shell=bash disable=SC2034  # the scripts that source this use what it sets
# What build, smoke and sizes agree on: the targets, where things lie, how to fail. Sourced, never run.

# target | rustc flags of this target alone | how to run it here | for whom
#
# thumb-mode: every armv7 has Thumb-2; the same in ARM code is 38 % larger, and no smaller when packed.
# -d32: some have only 16 floating point registers, and LLVM would use 32.
# execute-only: constants stand in the instructions, which repeat, and not in pools at ever different distances.
# cpubits: on armv7, k256 would compute with words of 64 bits and inline each product, which packs to 4 % more.
# mipsr2 and mipsr2el are our names for Rust's MIPS targets with the second release of MIPS32, whose instruction to rotate
# saves the cipher a quarter of its work. Broadcom's older routers have only the first release.
# pre-RA-sched=source: LLVM's scheduler for MIPS makes 4 % more of what packs.
# The qemu CPU is the weakest that the target promises to serve, so that a too new instruction shows: an ARM926 has no
# floating point unit and no atomic instructions, an ARM1176 (Pi Zero) no Thumb-2, Marvell's Cortex-A9 neither NEON nor
# division, and a 4Kc or 4KEc no floating point unit.
MIPS=-Cllvm-args=-pre-RA-sched=source
# rustix 1.1 does not know that musl's functions take 32-bit times on MIPS. Without this it hands them 64 bits, and they read
# the padding as a timeout.
MIPS+=' --cfg=fix_y2038'
MIPS_R1="-Ctarget-cpu=mips32 -Ctarget-feature=-mips32r2 $MIPS"
MIPS_R2="-Ctarget-cpu=mips32r2 $MIPS"
TARGETS="
armv7-unknown-linux-musleabihf|-Ctarget-feature=+thumb-mode,-d32,+execute-only --cfg=cpubits=\"32\"|qemu-arm-static -cpu cortex-a9,neon=off|32-bit ARM routers, Raspberry Pi 2
aarch64-unknown-linux-musl||qemu-aarch64-static -cpu cortex-a53|64-bit ARM routers, Raspberry Pi 3
arm-unknown-linux-musleabihf||qemu-arm-static -cpu arm1176|Raspberry Pi Zero and 1
armv5te-unknown-linux-musleabi|-Ctarget-cpu=arm926ej-s|qemu-arm-static -cpu arm926|ARM routers and NAS without FPU
mips-unknown-linux-musl|$MIPS_R1|qemu-mips-static -cpu 4Kc|Broadcom's DSL routers, and any other big-endian MIPS
mipsel-unknown-linux-musl|$MIPS_R1|qemu-mipsel-static -cpu 4Kc|Broadcom's older routers, and any other little-endian MIPS
mipsr2-unknown-linux-musl|$MIPS_R2|qemu-mips-static -cpu 4KEc|Atheros, Lantiq and Realtek routers and switches
mipsr2el-unknown-linux-musl|$MIPS_R2|qemu-mipsel-static -cpu 4KEc|MediaTek MT7620, MT7621 and MT7628 routers
x86_64-unknown-linux-musl|||PCs, virtual machines, containers
"
BUNDLES='minimal access router full'

# Passes of LLVM that shuffle what could stand as it was written, or keep a value in several places. Without them
# code is no larger, packs 6 % better, and is as fast within the noise.
LLVM_ARGS='disable-machine-licm disable-machine-cse disable-lsr disable-post-ra grow-region-complexity-budget=0
split-spill-mode=default disable-constant-hoisting'
# A function with more than so many bytes of variables is not inlined. Frames would grow to tens of kilobytes, and the
# instructions that reach far into a frame are long, and all differ.
LLVM_ARGS+=' inline-max-stacksize=64'

ROOT=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.." && pwd)
# Tools, compiler caches and the like live outside the checkout, so that a fresh one builds quickly.
CACHE=${WARREN_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/warren}
# Relative paths in CARGO_TARGET_DIR mean the caller's directory, as they do for cargo.
OUT=$(realpath -m -- "${CARGO_TARGET_DIR:-$ROOT/target}")/cross

# Ends the script: `refuse` for a command line that cannot be served, `fail` for work that went wrong.
refuse() { printf '%s: %s\n' "${0##*/}" "$1" >&2; exit 2; }
fail() { printf '%s: %s\n' "${0##*/}" "$1" >&2; exit 1; }
say() { printf '%s: %s\n' "${0##*/}" "$1" >&2; }

# The names of all targets, one a line.
target_names() { printf '%s' "$TARGETS" | sed -n 's/|.*//p'; }

# Prints column $2 of target $1.
target_column() {
    local line
    line=$(printf '%s' "$TARGETS" | grep -F -- "$1|") || refuse "unknown target '$1'; see cross/build --list"
    cut -d'|' -f"$2" <<<"$line"
}

# Rust's name for target $1.
rust_target() { echo "${1/#mipsr2/mips}"; }

check_target() {
    target_names | grep -qxF -- "$1" || refuse "unknown target '$1'; cross/build --list names those there are"
}

check_bundle() {
    case " $BUNDLES " in *" $1 "*) return ;; esac
    case " $(full_features | sed 's/^/full-/' | tr '\n' ' ') " in *" $1 "*) return ;; esac
    refuse "unknown bundle '$1'; there are: $BUNDLES, and full-FEATURE, with one of: $(full_features | tr '\n' ' ')"
}

# The features of the full bundle, one a line.
full_features() { sed -n 's/^default = \[\(.*\)\]$/\1/p' "$ROOT/Cargo.toml" | tr -d '" ' | tr ',' '\n'; }

# Feature $1 and all features that need it, one a line.
with_dependents() {
    local feature
    echo "$1"
    for feature in $(full_features); do
        if grep -q "^$feature = \[.*\"$1\"" "$ROOT/Cargo.toml"; then with_dependents "$feature"; fi
    done
}

# Bundle $1 as cargo wants it.
features_of() {
    case $1 in
        full-*) full_features | grep -vxF -- "$(with_dependents "${1#full-}")" | paste -sd, ;;
        *) echo "$1" ;;
    esac
}

# Where the finished binary of target $1 and bundle $2 lies.
artifact() { printf '%s/%s/%s/warren' "$OUT" "$1" "$2"; }

# Builds a whole warren for this machine as `cargo build` does, a peer to chat with, and prints its path.
build_native() {
    local target_dir
    target_dir=$(realpath -m -- "${CARGO_TARGET_DIR:-$ROOT/target}")
    (cd "$ROOT" && CARGO_TARGET_DIR=$target_dir cargo build --locked --bin warren >&2) ||
        fail "cargo could not build the native node"
    echo "$target_dir/debug/warren"
}

# Copies into folder $1 the files of the checkout that git does not ignore, as they are now.
copy_checkout() {
    need git 'it lists the files of the checkout'
    mkdir -p "$1"
    git -C "$ROOT" ls-files -z --cached --others --exclude-standard |
        tar -C "$ROOT" --null --ignore-failed-read -T - -c | tar -xC "$1"
}

need() { command -v "$1" >/dev/null || fail "'$1' is missing: $2"; }

# Has the tools of tools.txt in a virtual environment of their own, one per pin, and sets VENV to it.
tools() {
    local pins=$ROOT/cross/tools.txt
    VENV=$CACHE/tools-$(sha256sum "$pins" | cut -c1-12)
    mkdir -p "$CACHE"
    # Two builds at once must not both fill the same directory.
    exec 9>"$VENV.lock"
    flock 9
    if [ ! -e "$VENV/complete" ]; then
        say "fetching the tools of cross/tools.txt into $VENV"
        rm -rf "$VENV"
        python3 -m venv "$VENV" || fail "python3 cannot make '$VENV'; Debian has it in python3-venv"
        "$VENV/bin/python" -m pip install --quiet --disable-pip-version-check --only-binary :all: \
            --require-hashes --requirement "$pins" || fail "pip could not install '$pins'"
        touch "$VENV/complete"
    fi
    exec 9>&-
}

# The version in Cargo.toml.
package_version() { sed -n 's/^version = "\(.*\)"$/\1/p' "$ROOT/Cargo.toml" | head -n1; }

# The time that everything in a package has, in seconds since 1970.
source_date() { echo "${SOURCE_DATE_EPOCH:-$(git -C "$ROOT" log -1 --format=%ct)}"; }

# What file $1 weighs as xz -9e packs it.
packed() { xz -9e --stdout -- "$1" | wc -c; }

# 1234567 becomes 1,234,567 whatever the locale.
grouped() { sed -E ':a; s/^([0-9]+)([0-9]{3})/\1,\2/; ta' <<<"$1"; }
