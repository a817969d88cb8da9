"""Writes PACKAGE as .ipk and .apk for each ARCH, into a folder of its name in DIR. `openwrt/pack` is for people.

    pack.py PACKAGE BINARY|- TARGET|- DIR ARCH...

What a package has is read from the recipe of the feed, its Makefile, and completed as OpenWrt's build does it:
openwrt/tests/recipe compares the two. PKG_RELEASE in the environment replaces the recipe's.
"""

import functools
import hashlib
import io
import os
import pathlib
import re
import subprocess
import sys
import tarfile

import zopfli.gzip

sys.dont_write_bytecode = True
import adb  # noqa: E402
import lmo  # noqa: E402

HERE = pathlib.Path(__file__).resolve().parent
# LuCI's names of languages, where they are not those of the folders.
LANGUAGES = {"bn_BD": "bn", "nb_NO": "no", "pt_BR": "pt-br", "zh_Hans": "zh-cn", "zh_Hant": "zh-tw"}
MODES = {"INSTALL_BIN": 0o755, "INSTALL_DATA": 0o644, "INSTALL_CONF": 0o600}


class Recipe:
    """A Makefile of the feed, as far as it speaks of one package."""

    def __init__(self, package):
        self.dir = HERE / ("luci-app-warren" if package.startswith("luci") else "warren")
        text = (self.dir / "Makefile").read_text()
        self.variables = dict(re.findall(r"^\s*([A-Z_]+):=(.*)$", text, re.M))
        self.variables["PKG_RELEASE"] = os.environ.get("PKG_RELEASE", self.variables["PKG_RELEASE"])
        self.defines = dict(re.findall(r"^define (\S+)\n(.*?)^endef", text, re.M | re.S))
        for name, other in re.findall(r"^(Package/\S+) = \$\((\S+)\)$", text, re.M):
            self.defines[name] = self.defines[other]
        self.package = package
        self.version = f"{self.variables['PKG_VERSION']}-r{self.variables['PKG_RELEASE']}"

    def section(self, name):
        """A `define` of the package. The smaller ones share all that they do not have themselves."""
        own, shared = f"Package/{self.package}/{name}", f"Package/{self.dir.name}/{name}"
        text = self.defines.get(own) or self.defines.get(shared, "")
        return re.sub(r"^\t\$\(call (\S+),\$\(1\)\)\n", lambda call: self.defines[call[1]], text, flags=re.M)

    def script(self, name):
        return self.defines.get(f"Package/{self.package}/{name}", "").replace("$$", "$")

    def field(self, name):
        text = self.defines.get(f"Package/{self.package}", "") + self.section("Default")
        found = re.search(rf"^\s*{name}:=(.*)$", text, re.M)
        return found[1] if found else self.variables.get(f"LUCI_{name}", "")

    def description(self):
        return " ".join((self.section("description") or self.variables["LUCI_DESCRIPTION"]).split())

    def depends(self):
        return re.findall(r"[\w-]+", self.variables.get("LUCI_DEPENDS", ""))

    def conffiles(self, entries):
        """Those that are files of the package."""
        return [f"/{path}" for path, _, _ in entries if f"/{path}" in self.section("conffiles").split()]

    def provides(self):
        """Other names of the package, and their version for apk, which installs one package of a name and version.
        OpenWrt's build adds the first, which any number of packages may have."""
        return {f"{self.package}-any": None, **dict.fromkeys(self.field("PROVIDES").split(), self.version)}

    def priority(self):
        """Which of the packages that provide a name apk takes."""
        return 100 if self.field("DEFAULT_VARIANT") else 0


def compiled(name, recipe, binary, target):
    """The file that the recipe's Build/Compile leaves under this name."""
    if name == "licences.txt":
        bill = HERE.parent / "cross/bill.py"
        return subprocess.check_output([sys.executable, bill, "notices", target, recipe.field("VARIANT")])
    if name == "peer.html":
        subprocess.run([sys.executable, HERE.parent / "browser/build"], check=True)
    return pathlib.Path({"peer.html": HERE.parent / "browser/peer.html", "warren": binary}[name]).read_bytes()


def entries_of(recipe, binary, rust_target):
    """Path, mode and bytes of each file, as the recipe installs them."""
    entries = []
    install = r"^\t\$\((INSTALL_\w+)\) (\S+) \$\(1\)/(\S+)$"
    for tool, source, target in re.findall(install, recipe.section("install"), re.M):
        if source.startswith("$(PKG_"):
            data = compiled(source.rpartition("/")[2], recipe, binary, rust_target)
        else:
            data = (recipe.dir / source).read_bytes()
        entries.append((target, MODES[tool], data))
    # The recipe of a LuCI page leaves this to luci.mk.
    for source, target in (("htdocs", "www/"), ("root", "")):
        for path in (recipe.dir / source).rglob("*"):
            if path.is_file():
                mode = 0o755 if path.stat().st_mode & 0o100 else 0o644
                entries.append((target + path.relative_to(recipe.dir / source).as_posix(), mode, path.read_bytes()))
    # luci.mk puts each translation into a package of its own, which users would have to know of.
    for po in (recipe.dir / "po").glob("*/*.po"):
        language = LANGUAGES.get(po.parent.name, po.parent.name)
        entries.append((f"usr/lib/lua/luci/i18n/{po.stem}.{language}.lmo", 0o644, lmo.catalogue(po.read_text())))
    # opkg can only keep files. The folders among the conffiles are kept at a sysupgrade, because of this file.
    kept = set(recipe.section("conffiles").split()) - set(recipe.conffiles(entries))
    if kept:
        entries.append((f"lib/upgrade/keep.d/{recipe.package}", 0o644, lines(sorted(kept))))
    return sorted(entries)


def lines(words):
    return "".join(f"{word}\n" for word in words).encode()


def tar(members, time):
    """A tar file of root's: names begin with `./`, as opkg wants it, and the directories come first."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as archive:
        seen = set()
        for path, mode, data in members:
            parts = path.split("/")
            for depth in range(0, len(parts)):
                name = "/".join(["."] + parts[:depth])
                if name not in seen:
                    seen.add(name)
                    add(archive, name, 0o755, None, time)
            add(archive, f"./{path}", mode, data, time)
    return out.getvalue()


def add(archive, name, mode, data, time):
    member = tarfile.TarInfo(name)
    member.mode, member.mtime, member.uname, member.gname = mode, time, "root", "root"
    if data is None:
        member.type = tarfile.DIRTYPE
        archive.addfile(member)
    else:
        member.size = len(data)
        archive.addfile(member, io.BytesIO(data))


@functools.cache
def packed(data):
    return zopfli.gzip.compress(data, numiterations=adb.ROUNDS)


# What OpenWrt's build puts in front of a package's scripts.
OPTIONAL = '[ "${IPKG_NO_SCRIPT}" = "1" ] && exit 0\n'
FUNCTIONS = """\
[ -s "${IPKG_INSTROOT}/lib/functions.sh" ] || exit 0
. "${IPKG_INSTROOT}/lib/functions.sh"
"""


def ipk(recipe, arch, entries, time):
    fields = [
        ("Package", recipe.package), ("Version", recipe.version), ("Depends", ", ".join(recipe.depends())),
        ("Conflicts", ", ".join(recipe.field("CONFLICTS").split())), ("Provides", ", ".join(recipe.provides())),
        ("License", recipe.variables["PKG_LICENSE"]), ("Section", recipe.field("SECTION") or "luci"),
        ("Require-User", recipe.field("USERID")), ("Maintainer", recipe.variables["PKG_MAINTAINER"]),
        ("Architecture", arch), ("Installed-Size", str(sum(len(data) for _, _, data in entries))),
        ("Description", recipe.description()),
    ]
    scripts = {
        "preinst": recipe.script("preinst"),
        "postinst": f'#!/bin/sh\n{OPTIONAL}{FUNCTIONS}default_postinst "$0" "$@"\n',
        "postinst-pkg": recipe.script("postinst"),
        "prerm": f'#!/bin/sh\n{FUNCTIONS}default_prerm "$0" "$@"\n',
    }
    members = [("control", 0o644, "".join(f"{name}: {value}\n" for name, value in fields if value).encode())]
    if recipe.conffiles(entries):
        members.append(("conffiles", 0o644, lines(recipe.conffiles(entries))))
    members += [(name, 0o755, text.encode()) for name, text in scripts.items() if text]
    return packed(tar([
        ("debian-binary", 0o644, b"2.0\n"),
        ("data.tar.gz", 0o644, packed(tar(entries, time))),
        ("control.tar.gz", 0o644, packed(tar(members, time))),
    ], time))


def apk(recipe, arch, entries, time):
    """What opkg has in its control files, apk's base system finds in /lib/apk/packages."""
    name, notes = recipe.package, {}
    if recipe.field("USERID"):
        notes["rusers"] = lines([recipe.field("USERID")])
    notes["list"] = lines(f"/{path}" for path in sorted(
        [path for path, _, _ in entries] + [f"lib/apk/packages/{name}.{end}" for end in notes]))
    conffiles = recipe.conffiles(entries)
    if conffiles:
        notes["conffiles"] = lines(recipe.section("conffiles").split())
        notes["conffiles_static"] = lines(
            f"/{path} {hashlib.sha256(data).hexdigest()}" for path, _, data in entries if f"/{path}" in conffiles)
    entries = entries + [(f"lib/apk/packages/{name}.{end}", 0o644, text) for end, text in notes.items()]
    begin = f'{FUNCTIONS}export root="${{IPKG_INSTROOT}}"\nexport pkgname="{name}"\n'
    after = f"{OPTIONAL}{begin}add_group_and_user\ndefault_postinst\n{recipe.script('postinst')}"
    scripts = {
        "post-install": f"#!/bin/sh\n{after}", "pre-deinstall": f"#!/bin/sh\n{begin}default_prerm\n",
        "post-upgrade": f"#!/bin/sh\nexport PKG_UPGRADE=1\n{after}",
    }
    if before := recipe.script("preinst"):
        scripts |= {"pre-install": before, "pre-upgrade": before.replace("\n", "\nexport PKG_UPGRADE=1\n", 1)}
    info = {
        "name": name, "version": recipe.version, "description": recipe.description(),
        "arch": "noarch" if arch == "all" else arch, "license": recipe.variables["PKG_LICENSE"], "origin": "warren",
        "maintainer": recipe.variables["PKG_MAINTAINER"], "depends": recipe.depends(),
        "provides": recipe.provides(), "provider_priority": recipe.priority(),
    }
    return adb.package(info, scripts, entries, time)


def main():
    package, binary, target, out, *archs = sys.argv[1:]
    time = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
    recipe = Recipe(package)
    entries = entries_of(recipe, binary, target)
    for arch in archs:
        folder = pathlib.Path(out, arch)
        folder.mkdir(parents=True, exist_ok=True)
        # apk looks for NAME-VERSION.apk beside an index.
        for name, make in ((f"{package}_{recipe.version}_{arch}.ipk", ipk), (f"{package}-{recipe.version}.apk", apk)):
            data = make(recipe, arch, entries, time)
            (folder / name).write_bytes(data)
            print(folder / name, len(data))


if __name__ == "__main__":
    main()
