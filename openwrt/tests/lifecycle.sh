# shellcheck shell=dash disable=SC3043,SC2317  # busybox ash has local; main calls functions by made-up names
# Runs inside a booted root of OpenWrt, where openwrt/tests/lifecycle starts it:
#
#   lifecycle.sh live|restore opkg|apk VERSION
set -eu

# Packages, keys, the table of state files, and a busybox with what OpenWrt's lacks; in `kept` is what the next root
# gets.
GIVEN=/mnt/given

main() {
	MANAGER=$2 VERSION=$3
	trap '[ $? = 0 ] || { logread -e warren | tail -n 20; echo "failed after: $DONE"; }' EXIT
	DONE=nothing
	"$GIVEN/busybox" httpd -p 127.0.0.1:8080 -h "$GIVEN"
	offer 1 || true
	if "install_$MANAGER"; then echo 'it installs from a feed whose key is unknown'; false; fi
	"trust_$MANAGER"
	"$1"
}

live() {
	offer 1
	"install_$MANAGER"
	# What the feed's CI does.
	sh "$GIVEN/test.sh" warren "$VERSION-r1"
	configure
	came_back install 1 "$(peer_id)"

	offer 2
	step upgrade 2
	step reinstall 2
	step downgrade 1
	off_stays_off
	page_has_its_rights
	every_file_has_its_row
	mkdir "$GIVEN/kept"
	peer_id >"$GIVEN/kept/peer-id"
	sysupgrade -b "$GIVEN/kept/backup.tar.gz"
	removal
}

# step NAME VERSION: what a user types for NAME leaves VERSION running, as the same peer and with the user's settings.
step() {
	local before
	before=$(peer_id)
	"$1_$MANAGER"
	came_back "$1" "$2" "$before"
}

# came_back STEP VERSION PEER-ID
came_back() {
	DONE=$1
	[ "$("version_$MANAGER")" = "$VERSION-r$2" ]
	until_so only_the_new_runs
	until_so warren ctl status
	[ "$(uci get warren.main.nick)" = mine ]
	[ -z "$(uci -q get warren.main.public_rooms)" ]
	/etc/init.d/warren enabled
	[ "$(peer_id)" = "$3" ]
	row "$1" "$3" "$(peer_id)"
}

# One process runs, and what it runs is the program on flash, even if an upgrade put the same there once more.
only_the_new_runs() { [ "$(programs | wc -l)" = 1 ] && cmp "$(programs)" /usr/bin/warren; }

nothing_runs() { [ -z "$(programs)" ]; }

programs() {
	for exe in /proc/[0-9]*/exe; do
		case $(readlink "$exe") in /usr/bin/warren*) echo "$exe" ;; esac
	done
}

configure() {
	[ "$(uci get warren.main.enabled)" = 0 ]
	[ "$(uci get warren.main.public_rooms)" = 0 ]
	uci batch <<-END
		delete warren.main.public_rooms
		set warren.main.enabled=1
		set warren.main.nick=mine
		set warren.main.mdns=0
		set warren.main.portmap=0
		commit warren
	END
	/etc/init.d/warren start
	until_so warren ctl status
}

# No upgrade starts a service that is turned off, or that was stopped.
off_stays_off() {
	uci set warren.main.enabled=0
	uci commit warren
	/etc/init.d/warren reload
	offer 2
	still_off upgrade
	uci set warren.main.enabled=1
	uci commit warren
	/etc/init.d/warren stop
	still_off downgrade
	offer 2
	still_off upgrade
	/etc/init.d/warren start
	until_so warren ctl status
}

still_off() {
	until_so nothing_runs
	DONE="$1 of a service that is off"
	"$1_$MANAGER"
	sleep 1
	nothing_runs
}

# rpcd reads its access rights when it starts, so the page's package restarts it. This root has no LuCI: a package
# without files stands for it, and a script for rpcd.
page_has_its_rights() {
	DONE='installation of the LuCI page'
	printf '#!/bin/sh\ntrap "ls /usr/share/rpcd/acl.d >/tmp/rights" HUP\nwhile :; do sleep 1; done\n' >/sbin/rpcd
	chmod 755 /sbin/rpcd
	/etc/init.d/rpcd start
	touch /tmp/luci-indexcache.1.json
	"luci_$MANAGER"
	"install_$MANAGER" luci-app-warren
	until_so grep -qx luci-app-warren.json /tmp/rights
	[ ! -e /tmp/luci-indexcache.1.json ]
	"remove_$MANAGER" luci-app-warren
}

# The table of state files, docs/reference/state.md, has each file that there is, and says of it what sysupgrade does.
every_file_has_its_row() {
	DONE='the table of state files'
	sysupgrade -l >/tmp/kept
	find /etc/config/warren /etc/warren /var/run/warren* ! -type d | while read -r file; do
		backup=no
		! grep -qxF "$file" /tmp/kept || backup=yes
		mode=$("$GIVEN/busybox" stat -c %a "$file")
		case "$file $mode $(row_of "$file")" in
		'/etc/'*' 600 '*"| yes | flash |"*"| $backup |") ;;
		'/etc/'*"| no | flash |"*"| $backup |" | '/var/'*"| RAM |"*"| $backup |") ;;
		*) echo "$mode $file, in the backup: $backup, is not as its row says: $(row_of "$file")"; return 1 ;;
		esac
	done
}

# A file of the state directory needs a row of its own there, and then has OpenWrt's row for that directory.
row_of() {
	local name="${1#/etc/warren/}"
	if [ "$name" != "$1" ]; then
		grep -qF -e "| \`$name\` |" -e "| \`${name%%/*}/\` |" "$GIVEN/state.md" || return
		set -- /etc/warren/
	fi
	grep -F -e "| OpenWrt | \`$1\`" -e "| OpenWrt | \`${1%/*}/\`" "$GIVEN/state.md"
}

# Removal leaves what the table says, and a new installation finds it.
removal() {
	local before
	before=$(peer_id)
	"remove_$MANAGER"
	DONE=removal
	until_so nothing_runs
	find / -xdev -path /mnt -prune -o -path '*warren*' ! -type d ! -name '*-opkg' ! -name '*.apk-new' -print |
		while read -r file; do
			row_of "$file" | grep 'stays' || { echo "'$file' is left"; return 1; }
		done
	"install_$MANAGER"
	came_back removal 2 "$before"
}

# A backup comes back to a router where the package has run as another peer. After a sysupgrade there is the backup and
# no package.
restore() {
	local peer
	peer=$(cat "$GIVEN/kept/peer-id")
	offer 1
	"install_$MANAGER"
	configure
	[ "$(peer_id)" != "$peer" ]
	/etc/init.d/warren stop
	sysupgrade -r "$GIVEN/kept/backup.tar.gz"
	/etc/init.d/warren start
	came_back backup 1 "$peer"

	"remove_$MANAGER"
	until_so nothing_runs
	rm -r /etc/warren /etc/config/warren*
	sysupgrade -r "$GIVEN/kept/backup.tar.gz"
	"install_$MANAGER"
	came_back sysupgrade 1 "$peer"
}

trust_opkg() { opkg-key add "$GIVEN/opkg.pub"; }
trust_apk() { mkdir -p /etc/apk/keys && cp "$GIVEN/apk.pem" /etc/apk/keys/; }

# offer N: version N is what the feed has from now on.
offer() {
	local url=http://127.0.0.1:8080/feed$1
	case $MANAGER in
	opkg) echo "src/gz warren $url" >/etc/opkg/customfeeds.conf ;;
	apk) mkdir -p /etc/apk/repositories.d && echo "$url/packages.adb" >/etc/apk/repositories.d/customfeeds.list ;;
	esac
	"$MANAGER" update
}

luci_opkg() {
	printf 'Package: luci-base\nVersion: 1\nStatus: install ok installed\nArchitecture: all\n\n' >>/usr/lib/opkg/status
	touch /usr/lib/opkg/info/luci-base.list
}

install_opkg() { opkg install "${1-warren}"; }
upgrade_opkg() { opkg upgrade warren; }
reinstall_opkg() { opkg install --force-reinstall warren; }
# Its own choice would be the newest that it knows; only a file counts for more.
downgrade_opkg() { opkg install --force-downgrade "$GIVEN/feed1/warren_$VERSION-r1_x86_64.ipk"; }
remove_opkg() { opkg remove "${1-warren}"; }
version_opkg() { opkg list-installed warren | sed 's/.* - //'; }

luci_apk() {
	apk mkpkg --info name:luci-base --info version:1 --output /tmp/luci-base.apk
	apk add --allow-untrusted /tmp/luci-base.apk
}

install_apk() { apk add "${1-warren}"; }
upgrade_apk() { apk upgrade warren; }
reinstall_apk() { apk fix --reinstall warren; }
downgrade_apk() { offer 1 && apk upgrade --available warren; }
remove_apk() { apk del "${1-warren}"; }
version_apk() { apk list -I warren | sed 's/^warren-\([^ ]*\) .*/\1/'; }

peer_id() { warren ctl --json status | sed 's/.*"peerId":"\([^"]*\)".*/\1/'; }

# row STEP BEFORE AFTER: the peer IDs by their ends.
row() { echo "row $1 ${2#"${2%????????}"} ${3#"${3%????????}"}"; }

# Waits for up to 30 s until a command succeeds.
until_so() {
	local tries=0
	until "$@" >/dev/null 2>&1; do
		tries=$((tries + 1))
		[ "$tries" -lt 30 ] || { echo "not within 30 s: $*"; return 1; }
		sleep 1
	done
}

main "$@"
