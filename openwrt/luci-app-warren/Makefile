# SPDX-License-Identifier: MIT OR Apache-2.0

include $(TOPDIR)/rules.mk

PKG_NAME:=luci-app-warren
PKG_VERSION:=0.8.0
PKG_RELEASE:=1
PKG_MAINTAINER:=
PKG_LICENSE:=MIT OR Apache-2.0

LUCI_MAINTAINER:=$(PKG_MAINTAINER)
LUCI_URL:=
LUCI_TITLE:=LuCI page for warren
LUCI_DESCRIPTION:=Switches the node on, pairs and invites devices, shows who has access, and edits the settings.
# With a plus, this would select one of the builds that exclude each other, which is a cycle for Kconfig.
LUCI_DEPENDS:=+luci-base warren
LUCI_PKGARCH:=all

# LuCI keeps its menu, and rpcd what it read of rights when it started.
define Package/luci-app-warren/postinst
if [ -z "$${IPKG_INSTROOT}" ]; then
	rm -rf /tmp/luci-indexcache* /tmp/luci-modulecache
	/etc/init.d/rpcd reload
fi
exit 0
endef

# In the feed of LuCI it is at ../../luci.mk; a feed beside that one finds it there.
include $(firstword $(wildcard ../../luci.mk) $(TOPDIR)/feeds/luci/luci.mk)

# call BuildPackage - OpenWrt buildroot signature
