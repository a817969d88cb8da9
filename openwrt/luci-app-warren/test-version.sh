#!/bin/sh
# Replaces the check of a feed's CI that each executable prints the package's version. The page's only executable is
# /usr/libexec/luci-warren, a script for rpcd that has no version. Translations have no executable.

case $PKG_NAME in
luci-app-warren | luci-i18n-warren-*) ;;
*)
	echo "test-version.sh: this recipe makes no package '$PKG_NAME'" >&2
	exit 1
	;;
esac
