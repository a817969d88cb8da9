# shellcheck shell=sh
# Acts on the running services for postinst and prerm, into which cross/deb copies this file.

# Prints the process ID of the outermost package manager above this script, if that was started in a login from loopback, as
# by `warren ssh`. sudo drops SSH_CONNECTION, so the ancestors are asked for it.
manager_in_tunnel() {
    pid=$PPID manager=$PPID is_tunnel=
    while [ "${pid:-0}" -gt 1 ]; do
        if grep -qsE '^(apt|dpkg)' "/proc/$pid/comm"; then manager=$pid; fi
        if grep -qszE '^SSH_CONNECTION=(127\.|::1 )' "/proc/$pid/environ"; then is_tunnel=yes; fi
        pid=$(sed -n 's/^PPid:\t//p' "/proc/$pid/status")
    done
    [ -n "$is_tunnel" ] && echo "$manager"
}

# for_system VERB. A restart or a stop hangs up such a login, and the package manager would die halfway with it. So systemd
# waits for its end.
for_system() {
    set -- "$1" warren.service warren-relay.service warren-runner.service
    if manager=$(manager_in_tunnel) && systemd-run --quiet --collect \
        sh -c "tail --pid=$manager -f /dev/null; deb-systemd-invoke $*"; then
        echo "after the package manager has finished, '$1' of warren ends the sessions that go through it"
    else
        deb-systemd-invoke "$@" >/dev/null || true
    fi
}

# for_users VERB: the same for each user whose unit names the package's program. A unit that is stopped is also disabled,
# while its file still exists. `deb-systemd-invoke --user` has no try-restart, and does not tell the programs apart.
for_users() {
    status=0
    ! command -v policy-rc.d >/dev/null || policy-rc.d warren.service "$1" || status=$?
    [ "$status" != 101 ] || return 0
    steps='systemctl --user daemon-reload'
    steps="$steps; systemctl --user cat warren.service | grep -q '^ExecStart=.*[= ]/usr/bin/warren ' || exit 0"
    [ "$1" != stop ] || steps="$steps; systemctl --user disable warren.service"
    last="systemctl --user $1 warren.service"
    if manager=$(manager_in_tunnel); then
        last="systemd-run --user --quiet --collect sh -c 'tail --pid=$manager -f /dev/null; $last'"
    fi
    for socket in /run/user/*/systemd/private; do
        [ -S "$socket" ] || continue
        dir=${socket%/systemd/private}
        # A user's systemd that hangs must not hold up the package manager. A slow job goes on after this time.
        systemd-run --quiet --collect --uid="${dir##*/}" --setenv=XDG_RUNTIME_DIR="$dir" --wait --property=RuntimeMaxSec=30 \
            sh -c "$steps; $last" || echo "user ${dir##*/} may have to run: systemctl --user $1 warren" >&2
    done
}
