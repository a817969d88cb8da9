"""The documented items of the library, read from rustdoc's JSON, and their types as Rust source."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any

# rustdoc names a foreign type by the module that defines it, which is often private. These are the public ones.
FOREIGN_MODULES = {
    "alloc::collections::vec_deque::iter": "std::collections::vec_deque",
    "std::os::fd": "std::os::fd",
    "std::os::unix::net": "std::os::unix::net",
    "libp2p_core::connection": "libp2p::core",
    "libp2p_core::muxing": "libp2p::core::muxing",
    "libp2p_core::transport": "libp2p::core::transport",
    "libp2p_core::upgrade": "libp2p::core::upgrade",
    "libp2p_core": "libp2p::core",
    "libp2p_identify": "libp2p::identify",
    "libp2p_identity": "libp2p::identity",
    "libp2p_kad::record::store": "libp2p::kad::store",
    "libp2p_kad": "libp2p::kad",
    "libp2p_ping": "libp2p::ping",
    "libp2p_noise": "libp2p::noise",
    "libp2p_swarm::behaviour": "libp2p::swarm::behaviour",
    "libp2p_swarm::dial_opts": "libp2p::swarm::dial_opts",
    "libp2p_swarm::dummy": "libp2p::swarm::dummy",
    "libp2p_swarm::handler": "libp2p::swarm::handler",
    "libp2p_swarm": "libp2p::swarm",
    "multiaddr": "libp2p::multiaddr",
    "multihash": "libp2p::multihash",
    "async_executor": "smol",
    "futures_core::future": "futures::future",
    "futures_core": "futures",
    "futures_util::future": "futures::future",
    "futures_io": "futures",
    "rustix::pid": "rustix::process",
    "rustls::server": "rustls::server",
    "rustls_pki_types": "rustls::pki_types",
}
PRELUDE = {"Box", "Clone", "Copy", "Default", "Eq", "From", "Future", "Iterator", "Option", "Ord", "PartialEq"}
PRELUDE |= {"PartialOrd", "Send", "String", "Sync", "Unpin", "Vec"}
# The fields of rustdoc's JSON that hold IDs of items.
KEYS_OF_IDS = {"fields", "id", "implementations", "impls", "items", "tuple", "variants"}
# More than a crate's document has.
IDS_PER_CRATE = 10_000_000


class Unnameable(Exception):
    """A type that a program can hold but cannot write down."""


def documents(checkout: Path) -> dict[str, Json]:
    """Runs rustdoc with warren's default features, for hidden items too. Returns the document of each crate."""
    cargo = os.environ.get("CARGO", "cargo")
    packages = ["warren", *(f"warren-{folder.name}" for folder in sorted(checkout.glob("crates/*")))]
    environment = {
        "RUSTDOC": str(Path(__file__).resolve().with_name("rustdoc")),
        "RUSTDOCFLAGS": "-Zunstable-options --output-format=json --document-hidden-items",
    }
    subprocess.run(
        [cargo, "doc", "--quiet", "--locked", "--lib", "--no-deps", *(f"--package={name}" for name in packages)],
        cwd=checkout,
        env={**os.environ, **environment},
        check=True,
    )
    metadata = subprocess.check_output([cargo, "metadata", "--no-deps", "--format-version=1"], cwd=checkout)
    folder = Path(json.loads(metadata)["target_directory"], "doc")
    names = [package.replace("-", "_") for package in packages]
    return {name: json.loads((folder / f"{name}.json").read_text()) for name in names}


def merged(by_crate: dict[str, Json], root: str) -> Json:
    """One document with the root of one crate. Each numbers its items from 0, and refers to others by their paths."""
    documents = [by_crate[root], *(one for name, one in by_crate.items() if name != root)]
    defined = {
        (*entry["path"], entry["kind"]): at * IDS_PER_CRATE + int(number)
        for at, one in enumerate(documents)
        for number, entry in one["paths"].items()
        if entry["crate_id"] == 0
    }
    whole: Json = {"root": documents[0]["root"], "index": {}, "paths": {}}
    for at, one in enumerate(documents):
        first = at * IDS_PER_CRATE
        known = {int(number): defined.get((*entry["path"], entry["kind"])) for number, entry in one["paths"].items()}
        foreign = {
            number: target
            for number, target in known.items()
            if target is not None and one["paths"][str(number)]["crate_id"] != 0
        }
        for table in ("index", "paths"):
            for number, entry in one[table].items():
                whole[table][str(first + int(number))] = renumbered(entry, first, foreign)
    return whole


def renumbered(value: Json, first: int, foreign: dict[int, int], key: str = "") -> Json:
    """A part of a document, with its IDs counted from `first`, or replaced if they are `foreign`."""
    if isinstance(value, dict):
        return {name: renumbered(inner, first, foreign, name) for name, inner in value.items()}
    if isinstance(value, list):
        return [renumbered(inner, first, foreign, key) for inner in value]
    if key in KEYS_OF_IDS and isinstance(value, int):
        return foreign.get(value, first + value)
    return value


def tagged(value: Json) -> tuple[str, Json]:
    """The variant and the content of one of rustdoc's enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_hidden(item: Json) -> bool:
    return "doc(hidden)" in json.dumps(item["attrs"])


class Crate:
    """Items by their public paths. A path does not begin with the name of the crate.

    One with `#[doc(hidden)]` counts only if a release has `promised` its path.
    """

    def __init__(self, document: Json, promised: set[str]) -> None:
        self.promised = promised
        self.hidden: set[str] = set()
        self.index: dict[str, Json] = document["index"]
        self.definitions: dict[str, Json] = document["paths"]
        root = self.item(document["root"])
        self.name: str = root["name"]
        self.items: dict[str, Json] = dict(sorted(self._walk(root, "")))
        self.paths: dict[int, str] = {}
        for path in sorted(self.items, key=lambda path: path.count("::")):
            self.paths.setdefault(self.items[path]["id"], path)

    def item(self, number: int) -> Json:
        return self.index[str(number)]

    def impls(self, item: Json) -> list[Json]:
        """The `impl` blocks of a type or trait, without those that hold for every type, and hidden traits."""
        items = map(self.item, tagged(item["inner"])[1].get("impls", []))
        blocks = [one["inner"]["impl"] for one in items if not (one["inner"]["impl"]["trait"] and is_hidden(one))]
        return [block for block in blocks if not block["blanket_impl"] and not block["is_negative"]]

    def fields(self, shape: Json) -> tuple[list[Json], bool]:
        """The public fields of a struct or variant, and whether it has no others."""
        content = tagged(shape)[1] or []
        if isinstance(content, dict):
            return [self.item(number) for number in content["fields"]], not content["has_stripped_fields"]
        return [self.item(number) for number in content if number is not None], None not in content

    def members(self, item: Json) -> list[Json]:
        """An item's fields, variants, methods and constants."""
        kind, inner = tagged(item["inner"])
        if kind == "trait":
            return [self.item(number) for number in inner["items"]]
        if kind not in ("struct", "enum"):
            return []
        parts = self.fields(inner["kind"])[0] if kind == "struct" else [self.item(n) for n in inner["variants"]]
        parts += [self.item(n) for block in self.impls(item) if not block["trait"] for n in block["items"]]
        return parts

    def names(self) -> set[str]:
        """The path of every item and of every member."""
        return set(self._with_members())

    def documented(self) -> set[str]:
        """Those of them that the documentation shows with a text. A foreign item has its text in its own crate."""
        described = {path for path, item in self._with_members().items() if item["docs"] or "use" in item["inner"]}
        return {path for path in described if not any(f"{path}::".startswith(f"{above}::") for above in self.hidden)}

    def _with_members(self) -> dict[str, Json]:
        members = {f"{path}::{part['name']}": part for path, item in self.items.items() for part in self.members(item)}
        return {path: part for path, part in members.items() if self._counts(path, is_hidden(part))} | self.items

    def _counts(self, path: str, hidden: bool) -> bool:
        if hidden:
            self.hidden.add(path)
        return not hidden or path in self.promised

    def _walk(self, module: Json, prefix: str, all_hidden: bool = False) -> Iterator[tuple[str, Json]]:
        for number in module["inner"]["module"]["items"]:
            item = self.item(number)
            name, hidden = item["name"], all_hidden or is_hidden(item)
            if use := item["inner"].get("use"):
                item, name = self.index.get(str(use["id"]), item), use["name"]
                if use["is_glob"] and "module" in item["inner"]:
                    yield from self._walk(item, prefix, hidden)
                    continue
            if not self._counts(prefix + name, hidden or is_hidden(item)):
                continue
            yield prefix + name, item
            if "module" in item["inner"]:
                yield from self._walk(item, f"{prefix}{name}::")


class Writer:
    """Writes types. `own` stands for `Self`, and `elided` for each lifetime that the source leaves out."""

    def __init__(self, crate: Crate, own: str = "Self", elided: str = "'_") -> None:
        self.crate, self.own, self.elided = crate, own, elided

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "primitive":
                return "!" if inner == "never" else str(inner)
            case "generic":
                return self.own if inner == "Self" else str(inner)
            case "resolved_path":
                return self.path(inner)
            case "tuple":
                return f"({', '.join(map(self.type, inner))}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                if not inner["len"].isalnum():
                    raise Unnameable(inner["len"])
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                lifetime = f"{self.lifetime(inner['lifetime'])} ".removeprefix("'_ ")
                target = self.type(inner["type"])
                is_sum = " + " in target and target.startswith(("impl ", "dyn "))
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{f'({target})' if is_sum else target}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return f"dyn {' + '.join(self.path(bound['trait']) for bound in inner['traits'])}"
            case "function_pointer":
                return "fn" + self.call([t for _, t in inner["sig"]["inputs"]], inner["sig"]["output"])
            case "qualified_path":
                trait = f" as {self.path(inner['trait'])}" if inner["trait"] else ""
                return f"<{self.type(inner['self_type'])}{trait}>::{inner['name']}"
        raise ValueError(f"a type of the kind '{kind}' cannot be written yet")

    def lifetime(self, name: str | None) -> str:
        return self.elided if name in (None, "'_") else str(name)

    def path(self, path: Json) -> str:
        return self.name(path["id"]) + self.arguments(path["args"])

    def name(self, number: int) -> str:
        if number in self.crate.paths:
            return self.crate.paths[number]
        definition = self.crate.definitions.get(str(number))
        if not definition or definition["crate_id"] == 0:
            raise Unnameable(definition["path"][-1] if definition else number)
        *modules, name = definition["path"]
        for length in range(len(modules), 0, -1):
            if module := FOREIGN_MODULES.get("::".join(modules[:length])):
                return f"{module}::{name}"
        if modules[0] not in ("core", "alloc", "std"):
            return f"{modules[0]}::{name}"
        return str(name) if name in PRELUDE or modules[1] == "result" else f"std::{modules[1]}::{name}"

    def arguments(self, arguments: Json, more: list[str] | None = None) -> str:
        kind, inner = tagged(arguments or {"angle_bracketed": {"args": [], "constraints": []}})
        if kind == "parenthesized":
            return self.call(inner["inputs"], inner["output"])
        words = []
        for sort, value in map(tagged, inner["args"]):
            words.append({"lifetime": self.lifetime, "type": self.type, "const": lambda c: c["expr"]}[sort](value))
        for constraint in inner["constraints"]:
            sort, value = tagged(constraint["binding"])
            words.append(
                constraint["name"]
                + (f" = {self.type(value['type'])}" if sort == "equality" else f": {self.bounds(value)}")
            )
        words += more or []
        return f"<{', '.join(words)}>" if words else ""

    def call(self, inputs: list[Json], output: Json) -> str:
        """What follows `fn` or `Fn`, where left-out lifetimes begin anew."""
        inside = Writer(self.crate, self.own)
        return f"({', '.join(map(inside.type, inputs))})" + (f" -> {inside.type(output)}" if output else "")

    def bounds(self, bounds: list[Json]) -> str:
        words = []
        for kind, inner in map(tagged, bounds):
            if kind == "trait_bound":
                words.append("?" * (inner["modifier"] == "maybe") + self.path(inner["trait"]))
            elif kind == "outlives":
                words.append(self.lifetime(inner))
            else:
                words.append(f"use<{', '.join(tagged(captured)[1] for captured in inner)}>")
        return " + ".join(words)

    def generics(self, *scopes: Json, lifetime: str = "") -> tuple[str, str]:
        """The parameters in angle brackets and the `where` clause of an `impl` block and a function together."""
        parameters, conditions = [lifetime] if lifetime else [], []
        for scope in scopes:
            for parameter in scope["params"]:
                name, (kind, inner) = parameter["name"], tagged(parameter["kind"])
                if kind == "const":
                    parameters.append(f"const {name}: {self.type(inner['type'])}")
                elif not inner.get("is_synthetic") and name != "'_":
                    parameters.append(name)
                    if inner.get("bounds"):
                        conditions.append(f"{name}: {self.bounds(inner['bounds'])}")
            for kind, inner in map(tagged, scope["where_predicates"]):
                if kind == "bound_predicate" and inner["bounds"]:
                    conditions.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        parameters.sort(key=lambda parameter: not parameter.startswith("'"))
        return f"<{', '.join(parameters)}>" * bool(parameters), f" where {', '.join(conditions)}" * bool(conditions)
