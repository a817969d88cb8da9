# SPDX-License-Identifier: MIT OR Apache-2.0

include $(TOPDIR)/rules.mk

PKG_NAME:=warren
PKG_VERSION:=0.5.0
PKG_RELEASE:=1

# Built from the tree that this lies in, as a feed of one's own (`src-link`). openwrt/feed writes a recipe that stands alone.
PKG_MAINTAINER:=The warren authors
PKG_LICENSE:=MIT OR Apache-2.0
PKG_LICENSE_FILES:=LICENSE-MIT LICENSE-APACHE

# It needs Rust 1.93 or later: the SDK of OpenWrt 24.10 or 25.12, with the feed `packages` at the head of its branch. 23.05
# has Rust 1.85. In the feed of packages Rust is at ../../lang/rust; a feed beside that one finds it there.
WARREN_RUST_DIR:=$(firstword $(wildcard ../../lang/rust) $(TOPDIR)/feeds/packages/lang/rust)
WARREN_RUST_FOUND:=$(shell sed -n 's/^PKG_VERSION:=//p' $(WARREN_RUST_DIR)/Makefile)
WARREN_RUST_NEEDED:=$(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' $(CURDIR)/../../Cargo.toml)
WARREN_RUST_IS_OLD:=$(shell printf '%s\n' $(WARREN_RUST_NEEDED) $(WARREN_RUST_FOUND) | sort -C -t. -k1,1n -k2,2n -k3,3n || echo 1)
SCAN_DEPS=$(TOPDIR)/feeds/packages/lang/rust/Makefile

# A Rust that is too old is not compiled first, which takes hours: Build/Prepare refuses it.
PKG_BUILD_DEPENDS:=$(if $(WARREN_RUST_IS_OLD),,rust/host)
PKG_BUILD_PARALLEL:=1
PKG_BUILD_FLAGS:=no-mips16

include $(INCLUDE_DIR)/package.mk
include $(WARREN_RUST_DIR)/rust-package.mk

# Without it, rustix hands 64-bit times to functions of musl that take 32 bits.
ifneq ($(filter mips mipsel powerpc,$(ARCH)),)
  CARGO_RUSTFLAGS+=--cfg=fix_y2038
endif

# The SDK's profile unwinds. A panic would then end one thread, and procd would not restart what is left.
CARGO_RUSTFLAGS+=-Cpanic=abort

export LIBSQLITE3_FLAGS:=$(shell grep ^- $(CURDIR)/../../cross/sqlite-flags)

define Package/warren/Default
  SECTION:=net
  CATEGORY:=Network
  SUBMENU:=Instant Messaging
  TITLE:=Rooms between routers, without a server
  DEPENDS:=$(RUST_ARCH_DEPENDS)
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

define Package/warren/description
  Signed gossip rooms over libp2p between machines behind home routers: finds peers in the LAN, in a DHT and
  through other members, and gets through NATs by itself or over relays.
endef

define Package/warren-minimal/description
  Signed gossip rooms over libp2p between machines behind home routers. This build has TCP, gossip and relayed
  connections, no QUIC, DHT, LAN discovery, names in addresses, control socket or relay of its own.
endef

define Package/warren-router/description
  Signed gossip rooms over libp2p between machines behind home routers. This build has QUIC, NAT traversal, private
  rooms, pairing, LAN discovery, the mainline DHT, forwarded ports, ssh and remote control, no Kademlia, port mapping,
  web page, MQTT, files, direct messages, history on disk or relay of its own.
endef

# What is no file of the package, as the folder with the node's key, is kept at a sysupgrade (lib/upgrade/keep.d).
define Package/warren/conffiles
/etc/config/warren
/etc/warren/
endef

Package/warren-minimal/conffiles = $(Package/warren/conffiles)
Package/warren-router/conffiles = $(Package/warren/conffiles)

# Only a first installation gets safe defaults: in the packed file, an upgrade would bring them to every unedited one. After a
# sysupgrade or a removal, the key shows that the node is not new. warren-minimal has public rooms only.
define Package/warren/postinst
if [ "$${PKG_UPGRADE}" != 1 ] && [ ! -e "$${IPKG_INSTROOT}/etc/warren/identity.key" ]; then
	sed -Ei "s/#(option (public_rooms|files_in_flash|mdns_everywhere)) '1'/\1 '0'/" "$${IPKG_INSTROOT}/etc/config/warren"
fi
endef

Package/warren-router/postinst = $(Package/warren/postinst)

define Build/Prepare
	[ -z "$(WARREN_RUST_IS_OLD)" ] || { echo "warren needs Rust $(WARREN_RUST_NEEDED), and this SDK has $(WARREN_RUST_FOUND)." \
		"Use OpenWrt 24.10 or later with a current feed 'packages', or openwrt/pack, which needs no SDK." >&2; exit 1; }
	mkdir -p $(PKG_BUILD_DIR)
	$(CP) $(CURDIR)/../../Cargo.toml $(CURDIR)/../../Cargo.lock $(CURDIR)/../../src $(CURDIR)/../../tests \
		$(CURDIR)/../../bench $(CURDIR)/../../cross $(CURDIR)/../../browser $(CURDIR)/../../build.rs \
		$(CURDIR)/../../crates $(CURDIR)/../../examples $(CURDIR)/../../LICENSE-MIT $(CURDIR)/../../LICENSE-APACHE \
		$(PKG_BUILD_DIR)/
endef

# Making the member page takes npm and the network, so it is packed only if the source folder has it.
define Build/Compile/Page
	python3 $(PKG_BUILD_DIR)/browser/build --check || { rm -f $(PKG_BUILD_DIR)/browser/peer.html; \
		echo "warren: this package has no member page; to add it, run browser/build in the source folder first" >&2; }
endef

define Build/Compile
	$(call Build/Compile/Cargo,,$(if $(filter-out full,$(BUILD_VARIANT)),--no-default-features --features $(BUILD_VARIANT)))
	$(if $(filter full,$(BUILD_VARIANT)),$(Build/Compile/Page))
	$(CARGO_PKG_VARS) python3 $(PKG_BUILD_DIR)/cross/bill.py notices $(RUSTC_TARGET_ARCH) $(BUILD_VARIANT) \
		>$(PKG_BUILD_DIR)/licences.txt
endef

define Package/warren-minimal/install
	$(INSTALL_DIR) $(1)/usr/bin $(1)/etc/init.d $(1)/etc/config $(1)/etc/hotplug.d/ntp $(1)/etc/hotplug.d/block $(1)/usr/share/warren
	$(INSTALL_BIN) $(PKG_INSTALL_DIR)/bin/warren $(1)/usr/bin/warren
	$(INSTALL_BIN) ./files/warren.init $(1)/etc/init.d/warren
	$(INSTALL_CONF) ./files/warren.config $(1)/etc/config/warren
	$(INSTALL_BIN) ./files/warren.ntp $(1)/etc/hotplug.d/ntp/80-warren
	$(INSTALL_BIN) ./files/warren.block $(1)/etc/hotplug.d/block/80-warren
	$(INSTALL_DATA) $(PKG_BUILD_DIR)/licences.txt $(1)/usr/share/warren/licences.txt
endef

define Package/warren-router/install
	$(call Package/warren-minimal/install,$(1))
endef

define Package/warren/install
	$(call Package/warren-minimal/install,$(1))
	[ ! -e $(PKG_BUILD_DIR)/browser/peer.html ] || \
	$(INSTALL_DATA) $(PKG_BUILD_DIR)/browser/peer.html $(1)/usr/share/warren/peer.html
endef

$(eval $(call BuildPackage,warren))
$(eval $(call BuildPackage,warren-minimal))
$(eval $(call BuildPackage,warren-router))
