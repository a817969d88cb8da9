# SPDX-License-Identifier: MIT OR Apache-2.0

include $(TOPDIR)/rules.mk

PKG_NAME:=warren
PKG_VERSION:=0.8.0
PKG_RELEASE:=1

# Built from the tree around this file. openwrt/feed replaces this line with the source archive's name, URL and hash.
# Fill in PKG_MAINTAINER and URL before submitting this recipe to a feed.
PKG_MAINTAINER:=
PKG_LICENSE:=MIT OR Apache-2.0
PKG_LICENSE_FILES:=LICENSE-MIT LICENSE-APACHE

PKG_BUILD_DEPENDS:=rust/host
PKG_BUILD_PARALLEL:=1
PKG_BUILD_FLAGS:=no-mips16

# The SDK builds again only after a change in the recipe's folder or in these sources.
PKG_FILE_DEPENDS:=$(addprefix $(CURDIR)/../../,Cargo.* LICENSE-* build.rs bench browser crates cross examples src tests)

include $(INCLUDE_DIR)/package.mk
include $(firstword $(wildcard ../../lang/rust) $(TOPDIR)/feeds/packages/lang/rust)/rust-package.mk

# A panic has to end the whole process, so that procd restarts it.
CARGO_RUSTFLAGS+=-Cpanic=abort
# Without fix_y2038, rustix passes 64-bit times to functions of musl that expect 32 bits.
CARGO_RUSTFLAGS+=$(if $(filter mips mipsel powerpc,$(ARCH)),--cfg=fix_y2038)
export LIBSQLITE3_FLAGS:=$(shell grep ^- $(CURDIR)/../../cross/sqlite-flags)

# ring needs SSE2, which the Rust target of OpenWrt's i386 lacks.
define Package/warren/Default
  SECTION:=net
  CATEGORY:=Network
  SUBMENU:=VPN
  TITLE:=Peer-to-peer tunnels and messaging
  URL:=
  DEPENDS:=$(RUST_ARCH_DEPENDS) @!i386
  USERID:=warren=855:warren=855
endef

define Package/warren
  $(call Package/warren/Default)
  VARIANT:=full
  DEFAULT_VARIANT:=1
endef

define Package/warren-minimal
  $(call Package/warren/Default)
  TITLE+= (minimal)
  VARIANT:=minimal
  PROVIDES:=warren
  CONFLICTS:=warren
endef

define Package/warren-router
  $(call Package/warren/Default)
  TITLE+= (router)
  VARIANT:=router
  PROVIDES:=warren
  CONFLICTS:=warren warren-minimal
endef

define Package/warren-access
  $(call Package/warren/Default)
  TITLE+= (access)
  VARIANT:=access
  PROVIDES:=warren
  CONFLICTS:=warren warren-minimal warren-router
endef

define Package/warren/description
  Connects machines behind NATs over libp2p. warren-minimal has only public chat rooms over TCP.
  warren-access has only remote access to ports and subnets, with QUIC and NAT traversal. warren-router adds rooms to that.
  The full package also has files, MQTT, history on disk, a web page and a relay.
endef

define Package/warren/conffiles
/etc/config/warren
/etc/warren/
endef

# Only a first installation gets these safer defaults, so that an upgrade does not change an existing node.
define Package/warren/postinst
if [ "$${PKG_UPGRADE}" != 1 ] && [ ! -e "$${IPKG_INSTROOT}/etc/warren/identity.key" ]; then
	sed -Ei "s/#(option (public_rooms|files_in_flash|mdns_everywhere)) '1'/\1 '0'/" "$${IPKG_INSTROOT}/etc/config/warren"
fi
endef

# A permission through a room gives nothing without rooms, and may be the owner's only way in. If opkg refuses the package,
# the manual's commands for changing the build reinstall the old one. apk would install the package all the same.
define Package/warren-access/preinst
#!/bin/sh
[ "$${PKG_UPGRADE}" != 1 ] && [ ! -e /tmp/warren-without-rooms ] && command -v opkg >/dev/null || exit 0
for file in "$${IPKG_INSTROOT}/etc/warren/contacts" "$${IPKG_INSTROOT}/etc/config/warren"; do
	[ -f "$$file" ] && grep -qiE '^(until .*)?(named |allow [^ ]+ room )|^[^#]*(allow_forward|operator)[^#]*room ' "$$file" || continue
	echo "warren-access has no rooms, but $$file has a permission through a room, so it could lock you out." >&2
	echo 'Pair your device and allow it by its name. Then run: touch /tmp/warren-without-rooms' >&2
	exit 1
done
endef

define Build/Prepare
	$(CP) $(PKG_FILE_DEPENDS) $(PKG_BUILD_DIR)/
endef

define Build/Compile
	$(call Build/Compile/Cargo,,$(if $(filter-out full,$(BUILD_VARIANT)),--no-default-features --features $(BUILD_VARIANT)))
	$(CARGO_PKG_VARS) python3 $(PKG_BUILD_DIR)/cross/bill.py notices $(RUSTC_TARGET_ARCH) $(BUILD_VARIANT) \
		>$(PKG_BUILD_DIR)/licences.txt
endef

define Package/warren-minimal/install
	$(INSTALL_DIR) $(1)/usr/bin $(1)/usr/share/warren $(1)/etc/{config,init.d,hotplug.d/ntp,hotplug.d/block}
	$(INSTALL_BIN) $(PKG_INSTALL_DIR)/bin/warren $(1)/usr/bin/warren
	$(INSTALL_BIN) ./files/warren.init $(1)/etc/init.d/warren
	$(INSTALL_CONF) ./files/warren.config $(1)/etc/config/warren
	$(INSTALL_BIN) ./files/warren.ntp $(1)/etc/hotplug.d/ntp/80-warren
	$(INSTALL_BIN) ./files/warren.block $(1)/etc/hotplug.d/block/80-warren
	$(INSTALL_DATA) $(PKG_BUILD_DIR)/licences.txt $(1)/usr/share/warren/licences.txt
endef

# Building the member page needs npm and a network, so it is installed only if the sources include a current one.
define Package/warren/install
	$(call Package/warren-minimal/install,$(1))
	! python3 $(PKG_BUILD_DIR)/browser/build --check || \
	$(INSTALL_DATA) $(PKG_BUILD_DIR)/browser/peer.html $(1)/usr/share/warren/peer.html
endef

Package/warren-minimal/description = $(Package/warren/description)
Package/warren-minimal/conffiles = $(Package/warren/conffiles)
Package/warren-access/description = $(Package/warren/description)
Package/warren-access/conffiles = $(Package/warren/conffiles)
Package/warren-access/postinst = $(Package/warren/postinst)
Package/warren-access/install = $(Package/warren-minimal/install)
Package/warren-router/description = $(Package/warren/description)
Package/warren-router/conffiles = $(Package/warren/conffiles)
Package/warren-router/postinst = $(Package/warren/postinst)
Package/warren-router/install = $(Package/warren-minimal/install)

$(eval $(call BuildPackage,warren))
$(eval $(call BuildPackage,warren-minimal))
$(eval $(call BuildPackage,warren-access))
$(eval $(call BuildPackage,warren-router))
