"""What the recipe asks of an SDK: sdk.py

Quick, and without OpenWrt: make runs the recipe's own steps in a stand-in for the SDK, which compiles nothing.
`recipe` has the real one make the packages, and `build` has it compile them.
"""

import hashlib
import os
import pathlib
import runpy
import shutil
import signal
import subprocess
import tempfile
import tomllib
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
NEEDED = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["rust-version"]
RULES = """
SHELL := bash
INCLUDE_DIR := $(TOPDIR)
PKG_BUILD_DIR := $(TOPDIR)/build
PKG_INSTALL_DIR := $(TOPDIR)/built
CP := cp -fpR
INSTALL_DIR := install -d
INSTALL_BIN := install
INSTALL_CONF := install
INSTALL_DATA := install
Build/Compile/Cargo = install -D /dev/null $(PKG_INSTALL_DIR)/bin/warren
export PATH := $(TOPDIR)/bin:$(PATH)
Build/Prepare/Default = tar -xzf $(TOPDIR)/$(PKG_SOURCE) --strip-components=1 -C $(PKG_BUILD_DIR)
source: ; @echo $(PKG_SOURCE) $(PKG_SOURCE_URL) $(PKG_HASH)
stamped: ; @echo $(wildcard $(PKG_FILE_DEPENDS))
flags: ; @echo $(LIBSQLITE3_FLAGS)
panic: ; echo 'fn main() { _ = std::thread::spawn(|| panic!()).join() }' | \
    rustc -Cpanic=unwind $(CARGO_RUSTFLAGS) -o $(TOPDIR)/panic -
rustflags: ; @echo $(CARGO_RUSTFLAGS)
prepare: ; mkdir -p $(PKG_BUILD_DIR) && $(Build/Prepare)
compile: ; $(Build/Compile)
export PREINST = $(Package/warren-access/preinst)
preinst: ; IPKG_INSTROOT=$(TOPDIR) sh -c "$$PREINST"
PACKAGE := warren
depends: ; $(eval $(Package/$(PACKAGE))) @echo $(DEPENDS)
install: ; $(call Package/$(PACKAGE)/install,$(TOPDIR)/root)
"""
# A new SDK, for the manual's commands. It knows only the feeds in feeds.conf, and its own Rust is too old.
NEW_SDK = {
    "feeds.conf.default": "".join(f"src-git {feed} URL\n" for feed in ("base", "packages", "luci", "routing")),
    "scripts/feeds": """#!/bin/sh -e
case $1 in
update) shift; for feed; do grep -q " $feed " feeds.conf; touch "updated-$feed"; done ;;
install) ls updated-base updated-packages updated-luci updated-warren; touch installed rust ;;
uninstall) rm "$2" ;;
esac
""",
    "Makefile": """
OUT := bin/packages/arch/warren
defconfig: installed ; test ! -e rust && mkdir -p $(OUT) && touch .config
package/warren/compile: .config ; touch $(foreach name,warren $(SMALLER),$(OUT)/$(name)-1.apk)
package/luci-app-warren/compile: .config ; touch $(OUT)/luci-app-warren-1.apk
SMALLER ?= warren-minimal warren-access warren-router
""",
}


class Sdk(unittest.TestCase):
    def setUp(self) -> None:
        self.top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.recipe = ROOT / "openwrt/warren"
        files = {"rules.mk": RULES, "package.mk": "", "feeds/packages/lang/rust/rust-package.mk": "",
                 "bin/npm": f"#!/bin/sh\ntouch '{self.top}/npm-ran'; exit 1\n"}
        for name, text in files.items():
            (self.top / name).parent.mkdir(parents=True, exist_ok=True)
            (self.top / name).write_text(text)
        (self.top / "bin/npm").chmod(0o755)

    def make(self, *steps: str) -> subprocess.CompletedProcess[str]:
        words = ["make", "-sC", str(self.recipe), f"TOPDIR={self.top}", "BUILD_VARIANT=full",
                 "RUSTC_TARGET_ARCH=x86_64-unknown-linux-musl", *steps]
        return subprocess.run(words, capture_output=True, text=True, check=False)

    def test_the_manual_names_the_oldest_rust(self) -> None:
        self.assertIn(f"Rust {NEEDED} ", (ROOT / "docs/use/openwrt.md").read_text())

    def test_only_some_architectures_get_the_fix_for_32_bit_times(self) -> None:
        for arch, is_fixed in ("mipsel", True), ("mips64", False), ("arm", False):
            self.assertEqual("--cfg=fix_y2038" in self.make(f"ARCH={arch}", "rustflags").stdout, is_fixed, arch)

    def test_no_build_is_offered_for_i386(self) -> None:
        for package in "warren", "warren-minimal", "warren-access", "warren-router":
            made = self.make(f"PACKAGE={package}", "RUST_ARCH_DEPENDS=@RUST", "depends")
            self.assertEqual(made.stdout.split(), ["@RUST", "@!i386"], package)

    def test_the_stamp_covers_all_sources(self) -> None:
        """An SDK builds again only after a change in the recipe's folder or in PKG_FILE_DEPENDS."""
        stamped = {pathlib.Path(path).resolve() for path in self.make("stamped").stdout.split()}
        self.make("prepare").check_returncode()
        self.assertIn(ROOT / "src", stamped)
        self.assertEqual(stamped, {ROOT / copy.name for copy in (self.top / "build").iterdir()})

    def test_the_packages_of_luci_are_exempt_from_the_check_of_versions(self) -> None:
        script = ROOT / "openwrt/luci-app-warren/test-version.sh"
        for package, status in ("luci-app-warren", 0), ("luci-i18n-warren-de", 0), ("warren", 1):
            ran = subprocess.run(["sh", script], env=os.environ | {"PKG_NAME": package}, capture_output=True)
            self.assertEqual(ran.returncode, status, package)

    def test_the_smaller_builds_install_the_service(self) -> None:
        for variant in "minimal", "access", "router":
            made = self.make(f"BUILD_VARIANT={variant}", f"PACKAGE=warren-{variant}", "prepare", "compile", "install")
            self.assertEqual(made.returncode, 0, made.stderr)
            for name in "usr/bin/warren", "etc/init.d/warren":
                self.assertTrue((self.top / "root" / name).exists(), f"warren-{variant} lacks {name}")
            shutil.rmtree(self.top / "root")

    def test_access_is_refused_where_a_permission_goes_through_a_room(self) -> None:
        (self.top / "bin/opkg").symlink_to("npm")
        for name, line, is_refused in [
            ("warren/contacts", "allow 22 16Uiu2\ncontact room 16Uiu2 key", False),
            ("warren/contacts", "until 9 9 allow 22 room den", True),
            ("warren/contacts", "named 22 16Uiu2 den ada/phone", True),
            ("config/warren", "list room den\nlist allow_forward '22 from laptop'\n#list operator 'room den'", False),
            ("config/warren", "\tlist allow_forward '22 from room den'", True),
        ]:
            file = self.top / "etc" / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(line + "\n")
            made = self.make("preinst")
            self.assertEqual((made.returncode != 0, "lock you out" in made.stderr), (is_refused, is_refused), line)
            file.unlink()

    def test_a_panic_in_any_thread_ends_the_process(self) -> None:
        self.make("panic").check_returncode()
        ended = subprocess.run([self.top / "panic"], cwd=self.top, capture_output=True, check=False)
        self.assertEqual(ended.returncode, -signal.SIGABRT)

    def test_the_recipe_of_a_release_stands_alone(self) -> None:
        flags = self.make("flags").stdout
        subprocess.run([ROOT / "openwrt/feed", self.top, "https://example.org/w"], check=True)
        self.recipe = self.top / "openwrt-feed/warren"
        self.assertNotIn("$(CURDIR)/..", (self.recipe / "Makefile").read_text())
        self.assertEqual(self.make("flags").stdout, flags)
        name, *origin = self.make("source").stdout.split()
        self.assertEqual(origin, ["https://example.org/w", hashlib.sha256((self.top / name).read_bytes()).hexdigest()])
        made = self.make("prepare", "compile", "install")
        self.assertEqual(made.returncode, 0, made.stderr)

    def test_it_builds_without_npm_and_packs_only_a_current_page(self) -> None:
        self.assertEqual(self.make("prepare").returncode, 0)
        browser = self.top / "build/browser"
        current = runpy.run_path(str(browser / "build"))["origin_line"]()
        for text in None, "of other sources", current:
            (browser / "peer.html").unlink(missing_ok=True)
            if text:
                (browser / "peer.html").write_text(text)
            made = self.make("compile", "install")
            self.assertEqual(made.returncode, 0, made.stderr)
            self.assertEqual((self.top / "root/usr/share/warren/peer.html").exists(), text == current)
            self.assertEqual("is missing, or was made of other sources" in made.stderr, text != current)
        self.assertFalse((self.top / "npm-ran").exists())


class Nightly(unittest.TestCase):
    def setUp(self) -> None:
        self.served = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in NEW_SDK.items():
            file = self.served / "sdk" / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            file.chmod(0o755)
        # tar recognizes the compression by the content, so this test needs no zstd.
        self.archive = self.served / "openwrt-sdk-1.tar.zst"
        subprocess.run(["tar", "-czf", self.archive, "-C", self.served, "sdk"], check=True)
        digest = hashlib.sha256(self.archive.read_bytes()).hexdigest()
        (self.served / "sha256sums").write_text(f"0 *openwrt-imagebuilder-1.tar.zst\n{digest} *{self.archive.name}\n")

    def build(self, **variables: str) -> subprocess.CompletedProcess[str]:
        words = [str(ROOT / "openwrt/tests/build"), self.served.as_uri()]
        return subprocess.run(words, env=os.environ | variables, capture_output=True, text=True, check=False)

    def test_the_commands_of_the_manual_work_in_a_new_sdk(self) -> None:
        built = self.build()
        self.assertEqual(built.returncode, 0, built.stderr)

    def test_a_missing_package_is_a_failure(self) -> None:
        built = self.build(SMALLER="warren-minimal warren-router")
        self.assertEqual(built.returncode, 1)
        self.assertIn("no package 'warren-access'", built.stderr)

    def test_a_damaged_sdk_is_not_run(self) -> None:
        self.archive.write_bytes(self.archive.read_bytes() + b"\0")
        built = self.build()
        self.assertEqual((built.returncode, built.stdout), (1, f"{self.archive.name}: FAILED\n"))

    def test_a_workflow_runs_it_each_night(self) -> None:
        workflow = (ROOT / ".github/workflows/openwrt.yml").read_text()
        self.assertRegex(workflow, r"cron: '\d+ \d+ \* \* \*'")
        self.assertIn("openwrt/tests/build https://", workflow)


if __name__ == "__main__":
    unittest.main()
