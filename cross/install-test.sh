#!/bin/sh
# What users do with install.sh, in one system. cross/release-test runs it in each, as root and with no network but
# loopback; beside it lie busybox and the releases first, second, second-index (its indexes are not as they were signed)
# and second-packages (nor are its packages).
#
#   install-test.sh debian|opkg|apk|systemd|plain
#
# Prints a line for each thing that held, with the node's peer ID where there is one.
# shellcheck disable=SC2317  # functions are called by the system's name
set -eu

HERE=$(cd "$(dirname "$0")" && pwd)
WORK=/tmp/install-test
URL=http://127.0.0.1:8000/warren

main() {
    system=$1 doing='a web server starts'
    mkdir -p $WORK/www
    exec 3>&1 >$WORK/log 2>&1
    trap '[ $? = 0 ] || { tail -n 40 $WORK/log; echo "$system: FAILED: $doing"; } >&3' EXIT
    "$HERE/busybox" httpd -p 127.0.0.1:8000 -h $WORK/www
    "prepare_$system"
    files >$WORK/before

    doing='a dry run changes nothing'
    serve first
    one_line --dry-run
    is_left ''
    doing='what was not signed is not installed, and leaves nothing'
    for bad in $BAD; do
        serve "second-$bad"
        ! one_line || false
        is_left ''
    done
    echo "$system: $doing" >&3

    doing='installed; the node starts'
    serve first
    one_line
    "start_$system"
    peer=$(peer_id)
    held
    doing='a new service joins no public room'
    [ "$system" = plain ] || warren join den 2>&1 | grep -e --no-public-rooms
    doing='the page for browsers is in the prefix of the program'
    cmp "$(dirname "$(readlink -f "$(command -v warren)")")/../share/warren/peer.html" "$HERE/first/peer.html"
    doing='installed once more'
    one_line
    held

    doing='no upgrade to what was not signed'
    for bad in $BAD; do
        serve "second-$bad"
        "upgrade_$system" || true
        is_program_of first
    done
    held
    doing='upgraded as the system upgrades'
    serve second
    "upgrade_$system"
    is_program_of second
    held
    # Package managers have commands of their own for this.
    case $system in
        systemd | plain)
            doing='downgraded by an older install.sh'
            serve first
            "upgrade_$system"
            is_program_of first
            held
            ;;
    esac

    doing='removed; key and settings are left, and nothing else'
    one_line --remove
    [ "$system" = plain ] || has_ended
    is_left "$STATE"
    echo "$system: $doing" >&3
    doing='installed again'
    one_line
    "start_$system"
    held
    doing='purged; nothing is left'
    one_line --purge
    is_left ''
    echo "$system: $doing" >&3
}

# serve RELEASE
serve() { ln -sfn "$HERE/$1" $WORK/www/warren; }

# one_line OPTION...: the line in cross/README.md.
one_line() { wget -q -O- "$URL/install.sh" | sh -s -- "$@"; }

# The node has the peer ID that it had, and runs the installed program.
held() {
    found=$(peer_id)
    [ "$found" = "$peer" ] || { doing="$doing; it was $peer and is $found"; false; }
    runs_installed
    echo "$system: $doing: $found" >&3
}

# procd's jail is called warren, too.
runs_installed() {
    for process in $(pidof warren); do
        ! cmp "/proc/$process/exe" "$(command -v warren)" || return 0
    done
    return 1
}

# procd does not wait for the end of a service that it stops, and kills it after 10 s.
has_ended() {
    for _ in $(seq 12); do
        pidof warren || return 0
        sleep 1
    done
    return 1
}

# peer_id: of the node, as soon as it answers.
peer_id() {
    tries=0
    until status=$(warren ctl --json status); do
        tries=$((tries + 1))
        [ $tries -lt 30 ] || return 1
        sleep 1
    done
    echo "$status" | sed 's/.*"peerId":"\([^"]*\)".*/\1/'
}

is_program_of() { cmp "$(command -v warren)" "$HERE/$1"/warren-*-full; }

# The names of all files but those that the system's tools write for themselves.
files() {
    set -- /tmp /var/cache /var/log /var/lib/dpkg /var/lib/apt/lists/lock /var/lib/apt/lists/partial /lib/apk/db \
        /usr/lib/opkg
    find / -xdev ! -type d | grep -vE "^($(echo "$*" | tr ' ' '|'))(/|\$)" | sort
}

# is_left PATTERN: of all changes, the files that match and no other; among them the node's key.
is_left() {
    files >$WORK/now
    grep -vxFf $WORK/before $WORK/now >$WORK/new || true
    grep -vE "^(${1:-none})" $WORK/new >$WORK/odd || true
    grep -vxFf $WORK/now $WORK/before | sed 's/$/ is gone/' >>$WORK/odd || true
    [ ! -s $WORK/odd ] || { cat $WORK/odd; false; }
    [ -z "$1" ] || grep identity.key $WORK/new
}

# ---- Debian

prepare_debian() {
    BAD='index packages'
    # Where a service is enabled, it is again when the package comes back.
    STATE='/etc/warren/|/var/lib/private/warren/|/var/lib/warren$|/(etc|var/lib)/systemd/.*/warren[a-z.-]*$'
    ln -s "$HERE/busybox" /usr/local/bin/wget
    # No mirror can be reached.
    : >/etc/apt/sources.list
    rm /var/lib/apt/lists/*_*
    touch /var/lib/apt/extended_states
}

start_debian() {
    grep '^nick ada' /etc/warren/warren.conf || echo 'nick ada' >>/etc/warren/warren.conf
    systemctl enable --now warren
}

upgrade_debian() { apt-get update && apt-get upgrade -y; }

# ---- Another Linux with systemd

prepare_systemd() {
    prepare_debian
    BAD=packages
    chmod -x /usr/bin/apt-get
}

start_systemd() { start_debian; }
upgrade_systemd() { one_line; }

# ---- OpenWrt

prepare_opkg() {
    prepare_apk
    echo '# Feeds of our own' >/etc/opkg/customfeeds.conf
}

start_opkg() {
    uci set warren.main.enabled=1
    uci commit warren
    /etc/init.d/warren enable
    /etc/init.d/warren start
}

upgrade_opkg() { opkg update && opkg upgrade warren; }

prepare_apk() {
    BAD='index packages'
    STATE='/etc/warren/|/etc/config/warren'
    sed -i 's/%A/x86_64/' /etc/openwrt_release
}

start_apk() { start_opkg; }
upgrade_apk() { apk update && apk upgrade; }

# ---- Another Linux with nothing but busybox

prepare_plain() {
    BAD=packages
    STATE=$HOME/.local/state/warren/
    rm /etc/openwrt_release
    export PATH="/usr/local/bin:$PATH" WARREN_CONTROL=/tmp/control
}

start_plain() {
    if pidof warren; then
        kill "$(pidof warren)"
        wait
    fi
    warren run --no-stdin --room den --control "$WARREN_CONTROL" &
}

upgrade_plain() { one_line && start_plain; }

main "$@"
