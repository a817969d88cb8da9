//! The rules for imports that cargo cannot check: those within one crate, read from its sources.
//!
//! Tests may import anything.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::LazyLock,
};

use crate::tidy::{blank, end_of_word, read};

/// The folders of `crates/`, from the bottom. A crate may depend only on those before it.
const CRATES: [&str; 12] = [
    "base", "gossip", "net", "model", "history", "private", "peers", "tunnels", "runner", "rooms", "engine",
    "mqtt",
];

/// The parts of the engine that may see the whole `Config`. Subsystems get their own settings.
const CONFIGURED: [&str; 3] = ["node", "settings", "state_dir"];

/// The modules of the engine that stand on the rooms, and so may import each other. All others ask the rooms
/// through `RoomMembers`.
const ABOVE_BORDER: [&[&str]; 9] = [
    &["backup"],
    &["blobs"],
    &["boards"],
    &["direct"],
    &["directory"],
    &["leaves"],
    &["node", "rooms"],
    &["pulse"],
    &["transfers"],
];

/// The names in a path, beginning with that of its crate.
type Path = Vec<String>;

struct Import {
    /// As in `src/node.rs:12`.
    place: String,
    module: Path,
    target: Path,
    /// The name by which the module knows it. Empty: it is no part of a `use`.
    name: String,
}

/// A source file of the library.
struct File {
    path: String,
    module: Path,
    imports: Vec<Import>,
    /// The names and files of the modules that the file declares.
    children: Vec<(String, String)>,
}

/// All files of the library. Parsing them takes seconds, so the tests share the result.
static FILES: LazyLock<Vec<File>> = LazyLock::new(|| {
    let mut files = Vec::new();
    let mut unread = vec![(vec!["warren".to_owned()], "src/lib.rs".to_owned())];
    unread.extend(CRATES.map(|name| (vec![format!("warren_{name}")], format!("crates/{name}/src/lib.rs"))));
    while let Some((module, path)) = unread.pop() {
        let file = File::parse(&path, module, &read(&path));
        for (name, child) in &file.children {
            let mut module = file.module.clone();
            module.push(name.clone());
            unread.push((module, child.clone()));
        }
        files.push(file);
    }
    files
});

static LIBRARY: LazyLock<Library<'_>> = LazyLock::new(|| Library::new(FILES.iter()));

/// The faults of the library's imports, and the arrows that the other imports make.
static CHECKED: LazyLock<(Vec<String>, Arrows<'_>)> = LazyLock::new(|| {
    let mut arrows = Arrows::new();
    let faults = LIBRARY.faults(&LIBRARY.imports, &mut arrows);
    (faults, arrows)
});

#[derive(Default)]
struct Library<'a> {
    modules: BTreeSet<&'a [String]>,
    imports: Vec<&'a Import>,
    /// The target of each import, by the name that it gets and the importing module.
    targets: BTreeMap<(&'a str, &'a [String]), &'a [String]>,
}

#[test]
fn imports_follow_the_rules() {
    assert!(LIBRARY.modules.len() > 300 && LIBRARY.imports.len() > 2000, "this test has lost its way");
    let (faults, _) = &*CHECKED;
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn crates_depend_only_on_lower_ones() {
    let dependencies_of = |folder: &str| {
        let manifest = read(&format!("{folder}/Cargo.toml"));
        let table = manifest.split("\n[dependencies]\n").nth(1).expect("a table");
        let lines = table.lines().take_while(|line| !line.starts_with('['));
        Vec::from_iter(lines.filter_map(|line| Some(line.split(['.', ' ']).next()?.to_owned())))
    };
    for (at, name) in CRATES.into_iter().enumerate() {
        let allowed = match name {
            // Other projects use these alone.
            "gossip" | "net" => &CRATES[..1],
            // These know neither the history nor each other.
            "private" | "peers" | "tunnels" | "runner" => &CRATES[..4],
            _ => &CRATES[..at],
        };
        let dependencies = dependencies_of(&format!("crates/{name}"));
        for own in dependencies.iter().filter_map(|dependency| dependency.strip_prefix("warren-")) {
            assert!(allowed.contains(&own), "{name} depends on {own}");
        }
        assert_eq!(dependencies.contains(&"rusqlite".into()), name == "history", "{name}");
    }
    assert!(!dependencies_of(".").contains(&"rusqlite".into()));
}

#[test]
fn nothing_below_the_border_imports_the_rooms() {
    for (file, line) in [
        ("crates/engine/src/requests.rs", "use warren_rooms::Rooms;"),
        ("crates/engine/src/node/contacts.rs", "use crate::directory::Directory;"),
        ("crates/engine/src/pairing.rs", "use super::leaves::Leaves;"),
    ] {
        let fault = first_fault(file, line);
        assert!(fault.starts_with(&format!("{file}:1")) && fault.contains("RoomMembers"), "{fault}");
    }
}

#[test]
fn a_circle_is_named_with_its_imports() {
    for (file, line, import) in [
        ("crates/base/src/delay.rs", "use super::timeout;", "warren_base::timeout"),
        (
            "crates/net/src/nat/stun/rate.rs",
            "use crate::nat::hole_punch::udp;",
            "warren_net::nat::hole_punch::udp",
        ),
        // By way of the crate's root.
        ("crates/rooms/src/order.rs", "use crate::Rooms;", "warren_rooms::service::Rooms"),
        ("src/embed/room.rs", "use crate::app::cli;", "warren::app::cli"),
    ] {
        let fault = first_fault(file, line);
        assert!(
            fault.starts_with("a circle:") && fault.contains(&format!("{file}:1 imports {import}")),
            "{fault}"
        );
    }
}

#[test]
fn a_subsystem_gets_its_own_settings() {
    let fault = first_fault("crates/engine/src/pulse.rs", "use crate::settings::Config;");
    assert!(
        fault.starts_with("crates/engine/src/pulse.rs:1") && fault.contains("node/settings.rs"),
        "{fault}"
    );
}

/// The first fault that a line at the top of a file adds.
fn first_fault(path: &str, line: &str) -> String {
    let original = FILES.iter().find(|file| file.path == path).expect("a file of the library");
    let added = File::parse(path, original.module.clone(), line);
    let (_, arrows) = &*CHECKED;
    let faults = LIBRARY.faults(&Vec::from_iter(&added.imports), &mut arrows.clone());
    faults.into_iter().find(|fault| fault.contains(&format!("{path}:1 "))).unwrap_or_default()
}

impl File {
    fn parse(path: &str, module: Path, source: &str) -> Self {
        let source = source.split("#[cfg(test)]\nmod tests {").next().expect("what comes before the tests");
        let code = blank(source);
        let children = children(path, source, &code);
        let mut file = File { path: path.into(), module, imports: Vec::new(), children };
        file.add_imports(&code);
        file
    }

    fn add_imports(&mut self, code: &str) {
        let tokens = tokens(code);
        let mut at = 0;
        while at < tokens.len() {
            let (word, line) = tokens[at];
            let is_use = at > 0 && tokens[at - 1].0 == "use";
            if !is_use && !matches!(word, "crate" | "super") {
                at += 1;
                continue;
            }
            let mut paths = Vec::new();
            use_tree(&tokens, &mut at, Vec::new(), &mut paths);
            for (path, name) in paths.into_iter().filter(|(path, _)| is_use || path.len() > 1) {
                let target = absolute(&self.module, &path);
                self.imports.push(Import {
                    place: format!("{}:{line}", self.path),
                    module: self.module.clone(),
                    name: if is_use { name.into() } else { String::new() },
                    target,
                });
            }
        }
    }
}

impl<'a> Library<'a> {
    fn new(files: impl Iterator<Item = &'a File>) -> Self {
        let mut library = Library::default();
        for file in files {
            library.modules.insert(&file.module);
            for import in &file.imports {
                library.imports.push(import);
                library.targets.entry((&import.name, &import.module)).or_insert(&import.target);
            }
        }
        library
    }

    /// The innermost module on a path.
    fn module_of(&self, path: &'a [String]) -> &'a [String] {
        let mut modules = (0..=path.len()).rev().map(|length| &path[..length]);
        modules.find(|part| self.modules.contains(*part)).expect("the root")
    }

    /// What an import means. A name that it takes from a folder around it may come from elsewhere.
    fn target_of(&self, import: &'a Import) -> &'a [String] {
        let mut target = &import.target[..];
        for _ in &import.module {
            let owner = self.module_of(target);
            let Some(name) = target.get(owner.len()).filter(|_| import.module.starts_with(owner)) else {
                break;
            };
            let Some(source) = self.targets.get(&(name.as_str(), owner)) else { break };
            target = source;
        }
        target
    }

    /// Adds the arrows of some imports to `arrows`, and returns the faults that those imports have or cause.
    fn faults(&self, imports: &[&'a Import], arrows: &mut Arrows<'a>) -> Vec<String> {
        let mut faults = Vec::new();
        let mut starts = BTreeSet::new();
        for import in imports {
            let (from, target) = (&import.module, self.target_of(import));
            let (to, told) =
                (self.module_of(target), format!("{} imports {}", import.place, target.join("::")));
            // A folder and what is in it know each other.
            let depth = from.iter().zip(to).position(|(one, other)| one != other);
            if let Some(why) = objection(from, target) {
                faults.push(format!("{told}{why}"));
            } else if let Some(depth) = depth {
                arrows.entry(&from[..=depth]).or_default().entry(&to[..=depth]).or_insert(told);
                starts.insert(&from[..=depth]);
            }
        }
        let circles = starts.into_iter().filter_map(|start| circle(arrows, start));
        faults.extend(circles.map(|imports| format!("a circle:{imports}")));
        faults
    }
}

fn is_above_border(path: &[String]) -> bool {
    let is_in = |module: &&[&str]| path[1..].iter().take(module.len()).eq(module.iter());
    path == ["warren_rooms", "Rooms"] || path[0] == "warren_engine" && ABOVE_BORDER.iter().any(is_in)
}

/// Why a module of the engine may not import something.
fn objection(from: &[String], target: &[String]) -> Option<&'static str> {
    let [name, part, ..] = from else { return None };
    if name != "warren_engine" || part == "fuzzing" {
        None
    } else if !is_above_border(from) && is_above_border(target) && target[1] != "node" {
        Some(" across the border of the rooms; ask RoomMembers, or move the code to node/rooms")
    } else if target == ["warren_engine", "settings", "Config"] && !CONFIGURED.contains(&&**part) {
        Some("; give the subsystem what it needs in node/settings.rs")
    } else {
        None
    }
}

/// The dependencies between two modules of one folder, with the first import that makes each.
type Arrows<'a> = BTreeMap<&'a [String], BTreeMap<&'a [String], String>>;

/// The imports on the shortest way from a module back to itself, one a line.
fn circle(arrows: &Arrows<'_>, start: &[String]) -> Option<String> {
    let (mut ways, mut seen) = (VecDeque::from([(start, String::new())]), Vec::new());
    while let Some((from, way)) = ways.pop_front() {
        for (to, import) in arrows.get(from).into_iter().flatten() {
            let way = format!("{way}\n    {import}");
            if *to == start {
                return Some(way);
            }
            if !seen.contains(to) {
                seen.push(to);
                ways.push_back((to, way));
            }
        }
    }
    None
}

/// The modules that a file declares in any build, with their files.
fn children(file: &str, source: &str, code: &str) -> Vec<(String, String)> {
    let (lines, dir) = (source.lines().collect::<Vec<_>>(), file.rsplit_once('/').expect("in src").0);
    let own_dir = if file.ends_with("src/lib.rs") { dir } else { file.trim_end_matches(".rs") };
    let mut children = Vec::new();
    for (at, line) in code.lines().enumerate().filter(|(_, line)| line.contains("mod ")) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [.., "mod", name] = words[..] else { continue };
        let Some(name) = name.strip_suffix(';') else { continue };
        let mut attributes = lines[..at].iter().rev().take_while(|line| line.starts_with("#["));
        if !attributes
            .clone()
            .any(|line| line.starts_with("#[cfg(test") || line.starts_with("#[cfg(all(test"))
        {
            let stand_in = attributes.find_map(|line| line.split_once("path = \"")?.1.split('"').next());
            children.extend(stand_in.map(|path| (name.into(), format!("{dir}/{path}"))));
            children.push((name.into(), format!("{own_dir}/{name}.rs")));
        }
    }
    children
}

/// The words and signs of some code, each with its line. `::` is one sign.
fn tokens(code: &str) -> Vec<(&str, usize)> {
    let bytes = code.as_bytes();
    let mut tokens = Vec::new();
    let mut line = 1;
    let mut at = 0;
    while at < bytes.len() {
        let start = at;
        at += 1;
        match bytes[start] {
            b'\n' => line += 1,
            b' ' | b'\t' | b'\r' => {}
            b':' if bytes.get(at) == Some(&b':') => {
                at += 1;
                tokens.push(("::", line));
            }
            _ => {
                at = at.max(end_of_word(bytes, start));
                tokens.push((&code[start..at], line));
            }
        }
    }
    tokens
}

/// Reads a path, or a tree of them as in a `use`. Each comes with the name that it gets.
fn use_tree<'a>(
    tokens: &[(&'a str, usize)],
    at: &mut usize,
    mut path: Vec<&'a str>,
    paths: &mut Vec<(Vec<&'a str>, &'a str)>,
) {
    let token = |at: usize| tokens.get(at).map_or(";", |(token, _)| token);
    while token(*at) != "{" {
        if token(*at) != "self" {
            path.push(token(*at));
        }
        *at += 1;
        if token(*at) != "::" {
            let name =
                if token(*at) == "as" { token(*at + 1) } else { path.last().copied().unwrap_or_default() };
            return paths.push((path, name));
        }
        *at += 1;
    }
    while !matches!(token(*at), "}" | ";") {
        *at += 1;
        if token(*at) != "}" {
            use_tree(tokens, at, path.clone(), paths);
        }
        *at += if token(*at) == "as" { 2 } else { 0 };
    }
    *at += 1;
}

/// A path into another crate ends up below the module itself, where it does no harm.
fn absolute(module: &Path, path: &[&str]) -> Path {
    let is_of_other_crate = path.first().is_some_and(|name| name.starts_with("warren_"));
    let mut target = if is_of_other_crate { Path::new() } else { module.clone() };
    for name in path {
        match *name {
            "crate" => target.truncate(1),
            "super" => _ = target.pop(),
            name => target.push(name.into()),
        }
    }
    target
}
