"""Rust source that uses every item of a crate as a program could. Each line is one promise, and none is ever run."""

from collections.abc import Callable, Iterator
from itertools import count

from crate import Crate, Json, Unnameable, Writer, is_hidden, tagged

# Programs cannot name the first three. Safety to unwind is not promised: any private field can change it.
UNPROMISED_TRAITS = {"Freeze", "StructuralPartialEq", "UnsafeUnpin", "RefUnwindSafe", "UnwindSafe"}
# rustdoc does not say whether the future of an `async fn` is `Send`. All but these are.
NOT_SEND = {"node::Node::run"}
NO_GENERICS: Json = {"params": [], "where_predicates": []}


class Uses:
    """Of the items that `crate` has beyond earlier releases. The modules of those releases use the others."""

    def __init__(self, crate: Crate) -> None:
        self.crate, self.write, self.numbers = crate, Writer(crate), count()
        self.new = crate.names() - crate.promised

    def lines(self) -> Iterator[str]:
        roots = [path for path in self.crate.items if "::" not in path]
        yield f"use {self.crate.name}::{{{', '.join(roots)}}};"
        for path, item in self.crate.items.items():
            kind, inner = tagged(item["inner"])
            if path not in self.new:
                yield from self.members(path, item) if kind in ("struct", "enum") else []
                continue
            if kind in ("module", "use", "trait"):
                yield f"use {path if path not in roots else f'{self.crate.name}::{path}'} as _;"
            if kind in ("constant", "static"):
                yield self.constant(path, inner["type"], self.write)
            elif kind == "function":
                yield from self.function(path, inner, NO_GENERICS, "")
            elif kind == "type_alias":
                other = self.or_inferred(self.write, inner["type"])
                yield f"use {path} as _;" if other == "_" else self.same(path, inner["generics"], other)
            elif kind in ("struct", "enum") and path != self.crate.paths[item["id"]]:
                yield self.same(path, inner["generics"], applied(self.crate.paths[item["id"]], inner["generics"]))
            elif kind in ("struct", "enum"):
                yield from self.struct(path, item) if kind == "struct" else self.enum(path, item)
                yield from self.impls(path, item)
            elif kind == "trait":
                yield from self.trait(path, inner)

    def define(self, generics: Json, inputs: str, output: str, body: str) -> str:
        parameters, conditions = self.write.generics(generics)
        return (
            f"fn f{next(self.numbers)}{parameters}({inputs}){f' -> {output}' * bool(output)}{conditions} {{ {body} }}"
        )

    def same(self, path: str, generics: Json, other: str) -> str:
        return self.define(generics, f"x: {applied(path, generics)}", other, "x")

    def constant(self, path: str, kind: Json, write: Writer) -> str:
        return either(lambda: f"const _: {write.type(kind)} = {path};", f"const _: () = {{ let _ = {path}; }};")

    def function(self, path: str, function: Json, outer: Json, own: str) -> Iterator[str]:
        header, names = function["header"], [f"a{i}" for i in range(len(function["sig"]["inputs"]))]
        call = f"{path}({', '.join(names)})"
        try:
            head = self.signature(function, outer, own)
        except Unnameable:
            yield self.partial_signature(path, function, outer, own)
            return
        words = "const " * header["is_const"] + "async " * header["is_async"]
        yield f"{words}fn f{next(self.numbers)}{head} {{ {call}{'.await' * header['is_async']} }}"
        inputs, _, output = head.rpartition(" -> ") if " -> " in head else (head, "", "")
        is_future = header["is_async"] or output.startswith("impl Future")
        if is_future and path not in NOT_SEND and not function["generics"]["params"] and not outer["params"]:
            yield f"fn f{next(self.numbers)}{inputs} {{ is_send({call}) }}"

    def signature(self, function: Json, outer: Json, own: str, receiver: str = "a0") -> str:
        """All that follows the name. `&self` becomes an argument with the lifetime `'s`, which the result borrows."""
        inputs, output = function["sig"]["inputs"], function["sig"]["output"]
        is_method = bool(inputs) and inputs[0][0] == "self"
        plain, borrowing = Writer(self.crate, own), Writer(self.crate, own, "'s")
        borrows = is_method and output and "'s" in borrowing.type(inputs[0][1]).replace("'static", "")
        borrows = borrows and borrowing.type(output) != plain.type(output)
        words = [f"a{i}: {plain.type(kind)}" for i, (_, kind) in enumerate(inputs)]
        if is_method:
            words[0] = f"{receiver}: {(borrowing if borrows else plain).type(inputs[0][1])}"
        result = f" -> {(borrowing if borrows else plain).type(output)}" if output else ""
        parameters, conditions = plain.generics(outer, function["generics"], lifetime="'s" if borrows else "")
        return f"{parameters}({', '.join(words)}){result}{conditions}"

    def partial_signature(self, path: str, function: Json, outer: Json, own: str) -> str:
        """A call that leaves the types to the compiler which cannot be written down."""
        write, is_async = Writer(self.crate, own), function["header"]["is_async"]
        inputs, values = [], []
        for i, (_, kind) in enumerate(function["sig"]["inputs"]):
            text = self.or_inferred(write, kind)
            inputs += [f"a{i}: {text}"] * (text != "_")
            values.append("any()" if text == "_" else f"a{i}")
        output = self.or_inferred(write, function["sig"]["output"] or {"tuple": []})
        body = f"let _: {output} = {path}({', '.join(values)}){'.await' * is_async};"
        generics = {key: outer[key] + function["generics"][key] for key in NO_GENERICS}
        return "async " * is_async + self.define(generics, ", ".join(inputs), "", body)

    def or_inferred(self, write: Writer, kind: Json) -> str:
        return either(lambda: write.type(kind), "_")

    def literal(self, path: str, shape: Json, generics: Json, own: str) -> str:
        """Builds a struct or variant from all its fields, which fails if one is added."""
        fields, kind = self.crate.fields(shape)[0], tagged(shape)[0]
        values = [f"any::<{self.or_inferred(Writer(self.crate, own), f['inner']['struct_field'])}>()" for f in fields]
        if kind == "tuple":
            path += f"({', '.join(values)})"
        elif tagged(shape)[1]:
            path += (
                f" {{ {', '.join(field['name'] + ': ' + value for field, value in zip(fields, values, strict=True))} }}"
            )
        return self.define(generics, "", own, path)

    def field(self, field: Json, generics: Json, own: str, pattern: str) -> str:
        kind = self.or_inferred(Writer(self.crate, own), field["inner"]["struct_field"])
        body = f"if let {pattern} {{ {field['name']}: y, .. }} = x {{ *y = any::<{kind}>() }}"
        return self.define(generics, f"x: &mut {own}", "", body)

    def struct(self, path: str, item: Json) -> Iterator[str]:
        inner = item["inner"]["struct"]
        own, (fields, are_all) = applied(path, inner["generics"]), self.crate.fields(inner["kind"])
        are_all, fields = are_all and not any(map(is_hidden, fields)), [f for f in fields if not is_hidden(f)]
        if are_all and "non_exhaustive" not in item["attrs"]:
            yield self.literal(path, inner["kind"], inner["generics"], own)
        else:
            yield from (self.field(field, inner["generics"], own, path) for field in fields)

    def enum(self, path: str, item: Json) -> Iterator[str]:
        inner = item["inner"]["enum"]
        own, generics, variants = (
            applied(path, inner["generics"]),
            inner["generics"],
            [variant for variant in map(self.crate.item, inner["variants"]) if not is_hidden(variant)],
        )
        arms = []
        for variant in variants:
            name, shape = f"{path}::{variant['name']}", variant["inner"]["variant"]["kind"]
            arms.append(name if shape == "plain" and "non_exhaustive" not in variant["attrs"] else f"{name} {{ .. }}")
            if "non_exhaustive" in variant["attrs"]:
                yield from (self.field(field, generics, own, name) for field in self.crate.fields(shape)[0])
            elif shape != "plain":
                yield self.literal(name, shape, generics, own)
        has_others = inner["has_stripped_variants"] or len(variants) < len(inner["variants"])
        if "non_exhaustive" in item["attrs"] or has_others:
            arms.append("_")
        yield self.define(
            generics, f"x: {own}", "", f"match x {{ {' | '.join(arms)} => {{}} }}" if arms else "match x {}"
        )

    def impls(self, path: str, item: Json) -> Iterator[str]:
        yield from self.members(path, item)
        generics = tagged(item["inner"])[1]["generics"]
        blocks = [block for block in self.crate.impls(item) if block["trait"]]
        yield from self.implemented([with_bounds_of_type(block, generics) for block in blocks])

    def members(self, path: str, item: Json) -> Iterator[str]:
        for block in (block for block in self.crate.impls(item) if not block["trait"]):
            own = self.write.type(block["for"])
            for member in map(self.crate.item, block["items"]):
                kind, inner = tagged(member["inner"])
                name = f"{path}::{member['name']}"
                if name not in self.new:
                    continue
                if kind == "function":
                    yield from self.function(name, inner, block["generics"], own)
                else:
                    yield self.constant(name, inner["type"], Writer(self.crate, own))

    def implemented(self, blocks: list[Json]) -> Iterator[str]:
        """One line for all traits that a type has under the same conditions."""
        traits: dict[tuple[str, str, str], list[str]] = {}
        for block in blocks:
            if block["trait"]["path"].split("::")[-1] in UNPROMISED_TRAITS:
                continue
            try:
                own = Writer(self.crate, elided="'static").type(block["for"])
                write = Writer(self.crate, own, "'static")
                traits.setdefault((own, *write.generics(block["generics"])), []).append(self.bound(block, write))
            except Unnameable:
                continue  # No program can ask for it by name.
        for (own, parameters, conditions), bounds in traits.items():
            output = f"impl {' + '.join(sorted(bounds))}"
            yield f"fn f{next(self.numbers)}{parameters}(x: {own}) -> {output}{conditions} {{ x }}"

    def bound(self, block: Json, write: Writer) -> str:
        members = [self.crate.index.get(str(number)) for number in block["items"]]
        kinds = {
            m["name"]: self.or_inferred(write, m["inner"]["assoc_type"]["type"])
            for m in members
            if m and "assoc_type" in m["inner"]
        }
        named = [f"{name} = {kind}" for name, kind in kinds.items() if kind != "_"]
        return write.name(block["trait"]["id"]) + write.arguments(block["trait"]["args"], named)

    def trait(self, path: str, trait: Json) -> Iterator[str]:
        """Implements it, which fails if a required method is added."""
        own, methods = f"Own{next(self.numbers)}", []
        for member in map(self.crate.item, trait["items"]):
            function = member["inner"]["function"]
            head = self.signature(function, NO_GENERICS, "Self", receiver="self")
            methods.append(f"fn {member['name']}{head} {{ {'async { any() }' if 'impl Future' in head else 'any()'} }}")
        yield f"struct {own}; impl {path} for {own} {{ {' '.join(methods)} }}"
        if trait["is_dyn_compatible"]:
            yield self.define(NO_GENERICS, f"x: &dyn {path}", "", "")
        blocks = [self.crate.item(number)["inner"]["impl"] for number in trait["implementations"]]
        yield from self.implemented(blocks)


def with_bounds_of_type(block: Json, generics: Json) -> Json:
    """Adds a type's own bounds to its `impl` of an automatic trait such as `Send`, where rustdoc leaves them out."""
    if not block["is_synthetic"]:
        return block
    conditions = generics["where_predicates"] + block["generics"]["where_predicates"]
    return block | {"generics": {"params": generics["params"], "where_predicates": conditions}}


def applied(path: str, generics: Json) -> str:
    """A type with its own parameters as arguments."""
    names = [parameter["name"] for parameter in generics["params"]]
    return path + f"<{', '.join(names)}>" * bool(names)


def either(write: Callable[[], str], otherwise: str) -> str:
    try:
        return write()
    except Unnameable:
        return otherwise
