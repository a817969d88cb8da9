#!/usr/bin/env python3
"""What is in a warren: the crates that a bundle links for a target.

bill.py cyclonedx TARGET BUNDLE   a bill of materials, CycloneDX 1.5 JSON
bill.py libraries TARGET BUNDLE   for people: name, version and licence of each, then the texts of all licences
bill.py notices TARGET BUNDLE     the same for a router's flash, and with warren's own: MIT alone where a crate offers a
                                  choice, and each text once, below the copyright lines of all crates that have it

BUNDLE is features as cargo wants them, or `full`. The output depends on the checkout and SOURCE_DATE_EPOCH (seconds since
1970; the time of the last commit without it) alone. Needs cargo; run it anywhere.
"""

import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys
import time
import textwrap
import tomllib
import uuid

ROOT = pathlib.Path(__file__).resolve().parent.parent
NOTICES = re.compile(r"^(licen[cs]e|copying|notice|copyright|unlicense)", re.IGNORECASE)
# Not "copyright notice and this permission notice", where a text happens to break its line.
HOLDER = re.compile(r"^\W*(Copyright\b(?! (notice|and|license|\[yyyy\]|\{yyyy\}))|© ?\d)")


def cargo(*words):
    return subprocess.check_output(["cargo", *words], cwd=ROOT, text=True)


class Crates:
    """The crates in the binary, warren itself first, then by name and version."""

    def __init__(self, target, bundle):
        features = [] if bundle == "full" else ["--no-default-features", "--features", bundle]
        # Macros run in the compiler and are not in the binary.
        tree = cargo("tree", "--locked", "-p", "warren", "-e", "normal,no-proc-macro", "--target", target,
                     "--prefix", "none", "-f", "{p}", *features)
        linked = {tuple(line.split()[:2]) for line in tree.splitlines() if line.strip()}
        metadata = json.loads(cargo("metadata", "--locked", "--format-version", "1", "--filter-platform", target))
        chosen = [p for p in metadata["packages"] if (p["name"], "v" + p["version"]) in linked]
        self.packages = sorted(chosen, key=lambda p: (p["name"] != "warren", p["name"], p["version"]))
        ids = {p["id"] for p in self.packages}
        self.edges = {
            node["id"]: [d["pkg"] for d in node["deps"]
                         if d["pkg"] in ids and any(k["kind"] is None for k in d["dep_kinds"])]
            for node in metadata["resolve"]["nodes"] if node["id"] in ids
        }
        with open(ROOT / "Cargo.lock", "rb") as lock:
            self.hashes = {(p["name"], p["version"]): p.get("checksum") for p in tomllib.load(lock)["package"]}


def purl(package):
    # On the public registry, `warren` is another program: see cross/crates.
    name = "warren-p2p" if package["name"] == "warren" else package["name"]
    return f"pkg:cargo/{name}@{package['version']}"


def component(crates, package):
    found = {"type": "library", "bom-ref": purl(package), "name": package["name"], "version": package["version"],
             "purl": purl(package)}
    if package["name"] == "warren":
        found["type"] = "application"
    if package["description"]:
        found["description"] = " ".join(package["description"].split())
    if package["license"]:
        # Old crates write MIT/Apache-2.0 and mean OR.
        found["licenses"] = [{"expression": package["license"].replace("/", " OR ")}]
    if checksum := crates.hashes.get((package["name"], package["version"])):
        found["hashes"] = [{"alg": "SHA-256", "content": checksum}]
    return found


def cyclonedx(crates, target, bundle):
    own, *others = crates.packages
    by_id = {p["id"]: p for p in crates.packages}
    bill = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(epoch())),
            "component": component(crates, own),
            "properties": [{"name": "warren:target", "value": target}, {"name": "warren:bundle", "value": bundle}],
        },
        "components": [component(crates, p) for p in others],
        "dependencies": [
            {"ref": purl(p), "dependsOn": sorted({purl(by_id[d]) for d in crates.edges[p["id"]]})}
            for p in crates.packages
        ],
    }
    # The same contents are the same bill.
    digest = hashlib.sha256(json.dumps(bill, sort_keys=True).encode()).digest()
    bill["serialNumber"] = uuid.UUID(bytes=digest[:16], version=4).urn
    return json.dumps(bill, indent=1, sort_keys=True) + "\n"


def licence_files(package):
    """Their texts by their names."""
    paths = sorted(pathlib.Path(package["manifest_path"]).parent.iterdir())
    return {path.name: "\n".join(line.rstrip() for line in path.read_text(errors="replace").strip().splitlines())
            for path in paths if path.is_file() and NOTICES.match(path.name) and path.suffix not in (".rs", ".html")}


def libraries(crates):
    """A text is printed once, under the names of all crates that have it."""
    lines, texts = ["Libraries in this program, and their licences:", ""], {}
    for package in crates.packages[1:]:
        name = f"{package['name']} {package['version']}"
        lines.append(f"{name}: {package['license']}")
        for text in licence_files(package).values():
            texts.setdefault(text, []).append(name)
    for text, names in sorted(texts.items(), key=lambda item: item[1]):
        lines += ["", "-" * 78, *names, "", text]
    return "\n".join(lines) + "\n"


def binding_texts(package):
    """The texts that have to go with a binary of this crate. None if the crate has no file, or asks for nothing."""
    licence, files = package["license"], licence_files(package)
    if licence == "CC0-1.0":
        return []
    mit = [text for text in files.values() if "Permission is hereby granted, free of charge" in text]
    if mit and " AND " not in licence and "MIT" in re.split(r" OR | ?/ ?", licence):
        return mit + [text for name, text in files.items() if name.upper().startswith("NOTICE")]
    return list(files.values())


def notices(crates):
    """Texts that differ only in their copyright lines and in white space are one text."""
    groups, bare = {}, {}
    for package in crates.packages:
        texts = binding_texts(package)
        if not texts:
            source = next(target["src_path"] for target in package["targets"] if "lib" in target["kind"])
            group = bare.setdefault(package["license"], {"names": set(), "holders": set()})
            group["names"].add(package["name"])
            group["holders"].update(holders(pathlib.Path(source).read_text(errors="replace")))
        for text in texts:
            rest = "\n".join(line for line in text.splitlines() if not HOLDER.match(line))
            group = groups.setdefault(" ".join(rest.split()), {"names": set(), "holders": set(), "text": rest})
            group["names"].add(package["name"])
            group["holders"].update(holders(text))
    parts = ["Licences of warren and of the crates in it. Each section names crates, their copyrights and their licence."]
    sections = [group | {"text": f"Licence: {licence}"} for licence, group in sorted(bare.items())]
    # Texts that end alike stand side by side, where they pack better.
    sections += [groups[text] for text in sorted(groups, key=lambda text: text[::-1])]
    for group in sections:
        names = textwrap.fill(", ".join(sorted(group["names"])), 78, break_on_hyphens=False)
        parts += ["-" * 78, names, "\n".join(sorted(group["holders"]))]
        parts += [" ".join(words.split()) for words in re.split(r"\n\s*\n", group["text"])]
    return "\n\n".join(part for part in parts if part) + "\n"


def holders(text):
    return [" ".join(line.lstrip("/ ").split()) for line in text.splitlines() if HOLDER.match(line)]


def epoch():
    given = os.environ.get("SOURCE_DATE_EPOCH")
    return int(given or subprocess.check_output(["git", "log", "-1", "--format=%ct"], cwd=ROOT))


def main(words):
    if len(words) != 3 or words[0] not in ("cyclonedx", "libraries", "notices"):
        sys.exit("usage: bill.py cyclonedx|libraries|notices TARGET BUNDLE")
    crates = Crates(words[1], words[2])
    if words[0] == "cyclonedx":
        text = cyclonedx(crates, words[1], words[2])
    else:
        text = libraries(crates) if words[0] == "libraries" else notices(crates)
    sys.stdout.buffer.write(text.encode())


if __name__ == "__main__":
    main(sys.argv[1:])
