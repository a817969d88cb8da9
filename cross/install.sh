#!/bin/sh
# Installs warren, so that the machine's own package manager keeps it up to date:
#
#   wget -O- URL/install.sh | sh
#   curl -fsSL URL/install.sh | sh
#
# Options come after `sh -s --`, or after the name of this file:
#
#   --dry-run     only say what would be done
#   --access      a small build without rooms, for a router that only lets its owner in; not on Debian
#   --router      a smaller build that still has QUIC, NAT traversal, private rooms and ssh; not on Debian
#   --minimal     the smallest build, where flash is scarce; not on Debian
#   --from URL    take everything from a copy of the release at another address
#   --remove      undo it; the node's key and settings stay
#   --purge       undo it, and delete the node's key and settings
#
# Each line of its output that begins with + is a change; it makes no others. Debian and its kin, and OpenWrt, get a
# package source and its key: apt, opkg or apk check by it what they install, now and at each upgrade. Other Linux gets
# the program in /usr/local, and its services where systemd runs; these files have to match the checksums below, and a
# newer install.sh upgrades them. SHA256SUMS lists this file, too, and SHA256SUMS.asc beside it is its signature.
set -eu
umask 022
# cross/release puts the release here: its address, keys and checksums.

main() {
    action=install bundle=full dry='' sudo=''
    while [ $# -gt 0 ]; do
        case $1 in
            --dry-run) dry=1 ;;
            --access | --router | --minimal) bundle=${1#--} ;;
            --from)
                [ $# -gt 1 ] || fail '--from needs an address'
                URL=${2%/}
                shift
                ;;
            --remove | --purge) action=${1#--} ;;
            *) fail "unknown option '$1'; there are --dry-run, --access, --router, --minimal, --from URL, --remove and --purge" ;;
        esac
        shift
    done
    [ "$(uname -s)" = Linux ] || fail "warren runs on Linux, and this is $(uname -s)"
    if [ "$(id -u)" != 0 ] && [ -z "$dry" ]; then
        command -v sudo >/dev/null || fail 'it changes the system: run it as root, or install sudo'
        sudo=sudo
    fi
    find_way
    echo "install.sh: $action warren by $way; the release is $VERSION at $URL"
    "${way}_$action"
}

fail() {
    echo "install.sh: $1" >&2
    exit 1
}

# run COMMAND...: a change, named before it is made.
run() {
    echo "+ $*"
    [ -n "$dry" ] || $sudo "$@"
}

# write FILE [MODE]: what comes on standard input, all of it or nothing.
write() {
    echo "+ write $1"
    # shellcheck disable=SC2016  # the shell inside expands it
    [ -n "$dry" ] || $sudo sh -c 'mkdir -p "${1%/*}" && cat >"$1.new" && chmod "$2" "$1.new" && mv "$1.new" "$1"' \
        sh "$1" "${2:-644}"
}

# known FILE: remembers whether this machine had the package source before.
known() { [ ! -e "$1" ] || had_source=1; }

# give_up: a package source that does not work would be in the way of others.
give_up() {
    [ -n "${had_source-}" ] || "${way}_forget"
    fail "$way could not install warren, and says above why"
}

# done_with [PURPOSE COMMAND]...
done_with() {
    [ -z "$dry" ] || return 0
    echo 'Installed. As root,'
    while [ $# -gt 0 ]; do
        printf '  to %s:\n    %s\n' "$1" "$2"
        shift 2
    done
}

# has WORD LIST
has() { case " $2 " in *" $1 "*) ;; *) return 1 ;; esac; }

find_way() {
    way=plain
    if [ -e /etc/openwrt_release ]; then
        way=opkg
        ! command -v apk >/dev/null || way=apk
        # shellcheck disable=SC1091
        arch=$(. /etc/openwrt_release && echo "$DISTRIB_ARCH")
        package=warren
        # An installed smaller package stays what it is.
        for smaller in warren-minimal warren-access warren-router; do
            ! "${way}_has" $smaller || package=$smaller
        done
        [ "$bundle" = full ] || package=warren-$bundle
    elif command -v apt-get >/dev/null && has "$(dpkg --print-architecture)" "$DEBIAN_ARCHS"; then
        way=apt
    fi
}

# ---- Debian, Ubuntu, Raspberry Pi OS

APT_KEYRING=/etc/apt/keyrings/warren.asc
APT_SOURCE=/etc/apt/sources.list.d/warren.sources
EDIT_AND_START='edit /etc/warren/warren.conf; systemctl enable --now warren'

apt_install() {
    [ "$bundle" = full ] || fail "Debian has no $bundle package: leave --$bundle out"
    known $APT_SOURCE
    echo "$APT_KEY" | write $APT_KEYRING
    printf 'Types: deb\nURIs: %s/apt\nSuites: ./\nSigned-By: %s\n' "$URL" $APT_KEYRING | write $APT_SOURCE
    # Of this source alone: others take long, and may have troubles of their own.
    {
        run apt-get update -q -o Dir::Etc::SourceList=$APT_SOURCE -o Dir::Etc::SourceParts=- \
            -o APT::Get::List-Cleanup=0 -o APT::Update::Error-Mode=any &&
            run env DEBIAN_FRONTEND=noninteractive apt-get install -q -y -o Dpkg::Options::=--force-confold warren
    } || give_up
    done_with 'start it' "$EDIT_AND_START" 'upgrade it' 'apt update; apt upgrade'
}

apt_remove() { apt_take remove; }
apt_purge() { apt_take purge; }

apt_take() {
    ! dpkg -s warren >/dev/null 2>&1 || run env DEBIAN_FRONTEND=noninteractive apt-get "$1" -q -y warren
    apt_forget
}

apt_forget() {
    # As apt names them. One that stayed would keep it from taking an older release later.
    lists=$(sed -n 's#^URIs: .*://##p' $APT_SOURCE 2>/dev/null | tr / _)
    run rm -f $APT_SOURCE $APT_KEYRING "/var/lib/apt/lists/${lists:-none}_"*
}

# ---- OpenWrt

check_arch() {
    has "$arch" "$OPENWRT_ARCHS" || fail "there is no package for OpenWrt's '$arch', only for: $OPENWRT_ARCHS"
}

# openwrt_done INSTALL: opkg and apk have different words for it.
openwrt_done() {
    done_with \
        'start it' 'uci set warren.main.enabled=1; uci commit warren; service warren enable; service warren start' \
        'upgrade it' "$way update; $way upgrade $package" 'have a page in LuCI' "$way $1 luci-app-warren"
}

# openwrt_take REMOVE: and for that.
openwrt_take() {
    for package in luci-app-warren warren-minimal warren-access warren-router warren; do
        ! "${way}_has" $package || run $way "$1" $package
    done
    "${way}_forget"
}

# Beside its settings a package manager leaves those of newer versions.
openwrt_purge() { run rm -rf /etc/warren /etc/config/warren*; }

# Up to 24.10. Sysupgrade keeps this file and the keys.
OPKG_FEEDS=/etc/opkg/customfeeds.conf

opkg_install() {
    check_arch
    ! grep -q '^src/gz warren ' $OPKG_FEEDS 2>/dev/null || had_source=1
    echo "$OPKG_KEY" | write "/etc/opkg/keys/$OPKG_KEY_ID"
    { other_feeds; echo "src/gz warren $URL/openwrt/$arch"; } | write $OPKG_FEEDS
    # It fails when any feed does. Whether this one did, the next command tells.
    run opkg update || true
    run opkg install "$package" || give_up
    openwrt_done install
}

opkg_has() { [ -n "$(opkg list-installed "$1")" ]; }
other_feeds() { sed '/^src\/gz warren /d' $OPKG_FEEDS 2>/dev/null || true; }
opkg_remove() { openwrt_take remove; }

opkg_purge() {
    opkg_remove
    openwrt_purge
}

opkg_forget() {
    other_feeds | write $OPKG_FEEDS
    run rm -f "/etc/opkg/keys/$OPKG_KEY_ID" /var/opkg-lists/warren /var/opkg-lists/warren.sig
}

# From 25.12 on.
APK_KEYRING=/etc/apk/keys/warren.pem
APK_SOURCE=/etc/apk/repositories.d/warren.list

apk_install() {
    check_arch
    known $APK_SOURCE
    echo "$APK_KEY" | write $APK_KEYRING
    echo "$URL/openwrt/$arch/packages.adb" | write $APK_SOURCE
    run apk update || true
    run apk add --upgrade "$package" || give_up
    openwrt_done add
}

apk_has() { apk info -e "$1" >/dev/null; }
apk_remove() { openwrt_take del; }

apk_purge() {
    apk_remove
    openwrt_purge
}

apk_forget() { run rm -f $APK_SOURCE $APK_KEYRING; }

# ---- Other Linux

# The program looks for it in its own prefix.
PAGE=/usr/local/share/warren/peer.html

plain_install() {
    find_program
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    files=$program
    [ "$bundle" != full ] || files="$files peer.html"
    ! has_systemd || files="$files $(systemd_files)"
    for file in $files; do fetch "$file"; done
    # As in Debian's package, only a first installation gets this option.
    if has_systemd && [ ! -e /etc/warren/warren.conf ]; then
        printf '%s\n' '# To allow public rooms, delete this file and any line no-public-rooms in warren.conf.' \
            '# Then restart warren.service.' \
            WARREN_OPTIONS=--no-public-rooms | write /etc/warren/warren.env
    fi
    for file in $files; do place "$file"; done
    start='/usr/local/bin/warren run --room home'
    if has_systemd; then
        # The service does not start without the group that may read its inbox.
        getent group warren-files >/dev/null || run groupadd --system warren-files
        run systemctl daemon-reload
        run systemctl try-restart warren warren-relay warren-runner
        start=$EDIT_AND_START
    fi
    again="wget -O- $URL/install.sh | sh"
    [ "$bundle" = full ] || again="$again -s -- --$bundle"
    done_with 'start it' "$start" 'upgrade it' "$again"
}

has_systemd() { [ -d /run/systemd/system ]; }

# They lie in the release as they shall lie here.
systemd_files() { echo "$SUMS" | sed -n 's/.*  systemd\//systemd\//p'; }

# Sets program: the best one that runs here. It needs no library, so that only the kernel and the processor count.
find_program() {
    case $(uname -m) in
        x86_64) set -- 'x86_64-*' ;;
        aarch64) set -- 'aarch64-*' ;;
        arm*)
            set -- 'arm*-*eabi'
            ! grep -qw vfp /proc/cpuinfo || set -- 'arm-*hf' "$@"
            ! grep -qw vfpv3 /proc/cpuinfo || set -- 'armv7-*hf' "$@"
            ;;
        # It does not tell the order of bytes. Byte 6 of any program does: 1 where the lowest comes first.
        mips*)
            order=
            [ "$(head -c 6 /proc/self/exe | tail -c 1)" != "$(printf '\1')" ] || order=el
            set -- "mips$order-*"
            ! grep -qw mips32r2 /proc/cpuinfo || set -- "mipsr2$order-*" "$@"
            ;;
        *) set -- ;;
    esac
    programs=$(echo "$SUMS" | sed -n "s/.*  \(warren-.*-$bundle\)\$/\1/p")
    for pattern; do
        for program in $programs; do
            # shellcheck disable=SC2254  # it is a pattern
            case ${program#"warren-$VERSION-"} in $pattern-$bundle) return ;; esac
        done
    done
    fail "there is no program for '$(uname -m)', only: $(echo "$programs" | tr '\n' ' ')"
}

# fetch FILE: from the release, if it is what it was when the release was made.
fetch() {
    mkdir -p "$work/$(dirname "$1")"
    if command -v curl >/dev/null; then curl -fsSL "$URL/$1"; else wget -q -O- "$URL/$1"; fi >"$work/$1" ||
        fail "cannot fetch '$URL/$1'; if the server has a newer release, take its install.sh"
    echo "$SUMS" | grep -q "^$(sha256sum <"$work/$1" | cut -d' ' -f1)  $1\$" ||
        fail "'$URL/$1' is not the file that was released; nothing was changed. Tell the administrator of the server"
}

# place FILE
place() {
    case $1 in
        warren-*) write /usr/local/bin/warren 755 <"$work/$1" ;;
        peer.html) write $PAGE <"$work/$1" ;;
        */make-inbox | */take-certificate) write "${1#systemd}" 755 <"$work/$1" ;;
        # Settings are the administrator's.
        systemd/etc/*) [ -e "${1#systemd}" ] || write "${1#systemd}" <"$work/$1" ;;
        *) write "${1#systemd}" <"$work/$1" ;;
    esac
}

plain_remove() {
    placed="/usr/local/bin/warren $PAGE"
    if has_systemd; then
        run systemctl disable --now warren warren-relay warren-runner || true
        placed="$placed $(systemd_files | sed 's/^systemd//; /^.etc/d')"
    fi
    # shellcheck disable=SC2086  # one word for each file
    run rm -f $placed
    ! has_systemd || run systemctl daemon-reload
}

plain_purge() {
    plain_remove
    run rm -rf /etc/warren /var/lib/warren /var/lib/warren-relay /var/lib/private/warren /var/lib/private/warren-relay \
        /var/cache/warren-runner "${XDG_STATE_HOME:-${HOME-}/.local/state}/warren"
}

# Where the download broke off, the brace is open, and nothing runs.
{ main "$@" </dev/null; }
