//! The rules of the house, as far as a program can check them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, iter,
    path::Path,
    process::Command,
    sync::LazyLock,
};

/// Lines of a function, its signature and braces included: a screen.
const FUNCTION_LINES: usize = 80;

/// The folders with the code of the product.
const PRODUCT: [&str; 2] = ["src", "crates"];

/// Lines of the product that ask for a Cargo feature.
const FEATURE_GATES: usize = 200;

/// The options that the help of each subcommand must list, read from the source.
pub(crate) fn options() -> BTreeMap<String, Vec<String>> {
    let mut options = options_in("src/app/cli/subcommands.rs");
    let table = read("src/app/cli/table.rs");
    for (subcommand, other) in [("run", "Mode::Relay"), ("relay", "Mode::Run")] {
        let rows = table
            .lines()
            .filter(|row| !row.trim_start().starts_with("//"))
            .filter(|row| row.contains(" = ") && !row.contains(other) && !row.contains(".hidden()"));
        let names = rows.filter_map(|row| words(row).next()).map(|field| field.replace('_', "-"));
        options.insert(subcommand.into(), names.collect());
    }
    assert!(options["run"].len() >= 18 && options["id"].len() >= 6 && options.len() >= 13, "{options:?}");
    assert!(options["pub"].contains(&"bootstrap".into()), "{options:?}");
    options
}

fn options_in(file: &str) -> BTreeMap<String, Vec<String>> {
    let source = read(file);
    let shared = source.split("$later").nth(1).expect("the rows that the macro adds");
    let source = source.replace("..PEER_OPTIONS;\n", shared);
    let mut options: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut subcommand = None;
    for line in source.lines().map(str::trim) {
        if let Some((_, rest)) = line.split_once("= subcommand(\"") {
            subcommand = rest.split('"').next();
        } else if let Some(subcommand) = subcommand
            && (line.contains(" = value(") || line.contains(" = switch("))
        {
            let name = line.split(':').next().expect("a name").trim_start_matches("r#").replace('_', "-");
            options.entry(subcommand.into()).or_default().push(name);
        }
    }
    options
}

/// `src/app/frontend/json.rs` is the one module that knows the schema, so it knows all the names.
#[test]
fn the_readme_names_all_of_the_json_schema() {
    let readme = ["docs/reference/json.md", "docs/use/monitoring.md"].map(read).concat();
    let source = read("src/app/frontend/json/mail.rs")
        + &read("src/app/frontend/json/status.rs")
        + &read("src/app/frontend/json.rs");
    let source = source.split("#[cfg(test)]").next().expect("what comes before the tests");
    let mut names = Vec::new();
    for call in [
        "Object::event(\"",
        "member(\"",
        ".text(\"",
        ".show(\"",
        ".number(\"",
        ".maybe(\"",
        ".maybe_number(\"",
        ".array(\"",
        "code: \"",
        "=> \"",
    ] {
        names.extend(source.split(call).skip(1).filter_map(|rest| rest.split('"').next()));
    }
    let commands = source.lines().filter_map(|line| line.trim().strip_prefix('"')?.split_once("\" => "));
    names.extend(commands.map(|(name, _)| name));
    assert!(names.len() > 60, "this test has lost its way into json.rs: {names:?}");
    for name in names {
        assert!(readme.contains(&format!("`{name}`")), "docs/reference/json.md says nothing of '{name}'");
    }
}

#[test]
fn no_source_has_unfinished_code() {
    for (path, code) in sources(&["src", "crates", "tests", "bench"]) {
        for word in ["dbg!", "todo!", "unimplemented!", "FIXME", "XXX"] {
            assert!(!code.contains(word), "{path} contains {word}");
        }
    }
}

/// The tests link a complete SQLite, whereas the packages are built with `cross/sqlite-flags`.
#[test]
fn no_query_uses_what_the_packages_leave_out_of_sqlite() {
    let left_out =
        "CAST(|CAST (| UNION | EXCEPT | INTERSECT |ALTER |ANALYZE|REINDEX|VIRTUAL |CURRENT_|FROM pragma_";
    for (path, _) in sources(&["crates/history/src/database"]) {
        for word in left_out.split('|') {
            assert!(!read(&path).contains(word), "{path} contains {word}");
        }
    }
}

#[test]
fn nothing_unwraps_outside_of_tests() {
    for (path, code) in sources(&PRODUCT) {
        let code = code.split("#[cfg(test)]\nmod tests {").next().expect("what comes before the tests");
        if !is_for_tests(&path) && !path.contains("/examples/") {
            for word in [".unwrap()", ".expect(", ".unwrap_unchecked("] {
                assert!(!code.contains(word), "{path} contains {word}");
            }
        }
    }
}

/// The macros of the crate `log` would inline the building of a record at each use.
#[test]
fn log_lines_use_the_small_macros() {
    for (path, code) in sources(&PRODUCT) {
        for word in ["log::error!", "log::warn!", "log::info!", "log::debug!", "log::trace!"] {
            assert!(!code.contains(word), "{path} contains {word}; use the macros of warren_base::logs");
        }
    }
}

/// MIPS has no atomics of 64 bits, and only `.ci/nightly` and a release build for it.
#[test]
fn no_source_needs_atomics_of_64_bits() {
    for (path, code) in sources(&PRODUCT) {
        for word in ["AtomicU64", "AtomicI64"] {
            assert!(!code.contains(word), "{path} contains {word}");
        }
    }
}

/// These panic when a write fails, or when the system refuses a thread.
#[test]
fn nothing_prints_or_starts_threads_without_a_result() {
    for (path, code) in sources(&PRODUCT) {
        let code = code.split("#[cfg(test)]\nmod tests {").next().expect("what comes before the tests");
        if !is_for_tests(&path) && !path.contains("/examples/") {
            for word in ["print!(", "println!(", "thread::spawn("] {
                assert!(!code.contains(word), "{path} contains {word}");
            }
        }
    }
}

/// A port that bypassed `GuardedSocket` would serve jobs. So would a Unix socket with an abstract name, which no view
/// of the files can hide.
#[test]
fn only_the_guard_takes_clients_from_a_port() {
    let words = "TcpListener UdpSocket UnixListener UnixDatagram Socket::new Socket::new_raw socket_with net::socket \
        libc::socket connect_udp accept() accept4 accept_raw acceptfrom recv_from recvfrom from_abstract_name \
        new_abstract_name";
    let allowed = [
        // The guard, and the code that binds and reads the sockets of forwards for it.
        ("crates/tunnels/src/local_ports.rs", "TcpListener accept()"),
        ("crates/tunnels/src/ports.rs", "Socket::new"),
        ("crates/tunnels/src/ports/udp.rs", "recvfrom"),
        // The control socket is a file, which a job does not see.
        ("src/app/frontend/control.rs", "UnixListener Socket::new accept()"),
        // These sockets serve nobody.
        ("src/app/frontend/ctl/client.rs", "Socket::new"),
        ("src/app/frontend/ctl/up/relay.rs", "UdpSocket"),
        ("src/app/program/supervisor.rs", "Socket::new"),
        ("crates/tunnels/src/local_ports/clients.rs", "Socket::new"),
        ("crates/tunnels/src/local_ports/socket_table.rs", "socket_with"),
        ("crates/peers/src/meeting/probe.rs", "Socket::new"),
        ("crates/tunnels/src/endpoint/connecting.rs", "Socket::new"),
        ("crates/tunnels/src/lan.rs", "UdpSocket"),
    ];
    let mut found = BTreeSet::new();
    // `crates/net` has the ports for peers, which trust no machine.
    for (path, code) in sources(&PRODUCT).into_iter().filter(|(path, _)| !path.starts_with("crates/net/")) {
        let code = code.split("#[cfg(test)]\nmod tests {").next().expect("what comes before the tests");
        let is_word_at = |at: usize| code.as_bytes().get(at).copied().is_some_and(is_in_word);
        for word in words.split(' ') {
            let is_whole = |(at, _)| !is_word_at(usize::wrapping_sub(at, 1)) && !is_word_at(at + word.len());
            if !is_for_tests(&path) && code.match_indices(word).any(is_whole) {
                found.insert((path.clone(), word));
            }
        }
    }
    for (file, words) in allowed {
        for word in words.split(' ') {
            assert!(found.remove(&(file.to_owned(), word)), "{file} no longer needs {word}");
        }
    }
    assert!(found.is_empty(), "{found:?}: open a port with `GuardedSocket`, of warren-tunnels");
}

/// A word in italics is being defined there.
#[test]
fn each_word_is_defined_once() {
    let mut defined = BTreeMap::new();
    for (path, _) in sources(&PRODUCT) {
        let source = read(&path);
        for comment in source.lines().filter(|line| line.trim_start().starts_with("//")) {
            for rest in comment.split(" *").skip(1) {
                let Some((word, _)) = rest.split_once('*') else { continue };
                if word.starts_with(char::is_alphabetic)
                    && word.chars().all(|c| c.is_alphabetic() || c == ' ')
                {
                    let first = defined.entry(word.to_lowercase()).or_insert_with(|| path.clone());
                    assert_eq!(*first, path, "'{word}' is defined in two files");
                }
            }
        }
    }
    assert!(defined.len() > 50, "this test sees only {defined:?}");
}

#[test]
fn functions_stay_short() {
    for (path, code) in sources(&["src", "crates", "tests", "bench"]) {
        for (name, lines) in functions(&code) {
            assert!(lines <= FUNCTION_LINES, "{path}: {name} has {lines} lines; split it");
        }
    }
}

/// A limit is a constant in a `limits.rs`, or a number or duration at the top level of another file, unless it is
/// derived from such a list.
#[test]
fn every_limit_has_a_reason_and_is_used() {
    let code: String = sources(&PRODUCT).into_iter().map(|(_, code)| code).collect();
    let mut uses: BTreeMap<&str, usize> = BTreeMap::new();
    for word in words(&code) {
        if word.as_bytes()[0].is_ascii_uppercase() {
            *uses.entry(word).or_default() += 1;
        }
    }
    let mut bounds = 0;
    for (path, _) in sources(&PRODUCT) {
        if is_for_tests(&path) {
            continue;
        }
        let source = read(&path);
        let lines: Vec<&str> = source.lines().filter(|line| !line.trim().starts_with("#[")).collect();
        let is_list = path.ends_with("/limits.rs");
        for (i, line) in lines.iter().enumerate() {
            let Some(name) = constant_in(if is_list { line.trim() } else { line }) else { continue };
            let has_reason = i > 0 && lines[i - 1].trim().starts_with("///");
            let is_amount = [": Duration =", ": usize =", ": Rate ="].iter().any(|kind| line.contains(kind));
            let is_derived = line.contains("limits::");
            if is_list || is_amount && !is_derived {
                assert!(has_reason, "{path}: {name} has no doc comment");
                assert!(uses.get(name).is_some_and(|uses| *uses > 1), "{path}: {name} bounds nothing");
                bounds += 1;
            }
        }
    }
    assert!(bounds > 1300, "this test sees only {bounds} limits");
}

#[test]
fn a_constant_is_seen_whatever_its_visibility() {
    for visibility in ["", "pub ", "pub(crate) ", "pub(in crate::net) "] {
        assert_eq!(constant_in(&format!("{visibility}const A_1: u8 = 1;")), Some("A_1"));
    }
    for other in ["const _: () = ();", "pub const fn a(b: u8) {", "/// const A: u8"] {
        assert_eq!(constant_in(other), None);
    }
}

#[test]
fn every_feature_is_documented() {
    for name in ["base", "gossip", "net"] {
        let manifest = read(&format!("crates/{name}/Cargo.toml"));
        let lines = manifest.lines().skip_while(|line| *line != "[features]");
        let lines: Vec<&str> = lines.take_while(|line| !line.is_empty()).collect();
        for pair in
            lines.windows(2).filter(|pair| !pair[1].starts_with('#') && !pair[1].starts_with("default"))
        {
            assert!(pair[0].starts_with("# "), "warren-{name} says nothing of the feature {}", pair[1]);
        }
    }
    let manifest = read("Cargo.toml");
    let features = manifest.split("\n[features]\n").nth(1).expect("features");
    let features: Vec<&str> = features.split("\n[").next().expect("their end").lines().collect();
    let header = manifest.lines().position(|line| line == "[features]").expect("features");
    let above = manifest.lines().nth(header - 1).unwrap_or_default();
    for (i, line) in features.iter().enumerate().filter(|(_, line)| line.contains(" = [")) {
        let before = if i == 0 { above } else { features[i - 1] };
        assert!(before.starts_with("# "), "Cargo.toml: nothing is said of the feature {line}");
    }
}

/// Code is left out by an `if` on a constant of `features`. `#[cfg]` is for the modules of a feature that brings a crate.
#[test]
fn features_are_gated_at_the_edges_of_modules() {
    // The constants; the fields of a derived behaviour and their events; the allocator; a file that `build.rs` makes.
    let exceptions = ["/features.rs", "/node/behaviour.rs", "/node/events.rs", "/heap.rs", "/peer_page.rs"];
    let mut count = 0;
    for (path, _) in sources(&PRODUCT) {
        let source = read(&path);
        let lines: Vec<&str> = source.lines().map(str::trim).collect();
        let mut is_exempt =
            exceptions.iter().chain(&["/tests.rs", "/fuzzing.rs"]).any(|end| path.ends_with(end));
        for (at, line) in lines.iter().enumerate() {
            let names = gated_by(line);
            count += usize::from(!names.is_empty());
            is_exempt |= path.contains("/tests/") || *line == "mod tests {";
            if is_exempt
                || names.is_empty()
                || names.iter().any(|name| ["fuzzing", "internal", "testing"].contains(name))
                || !line.starts_with("#[")
            {
                continue;
            }
            let item = lines[at..].iter().find(|line| !line.starts_with("#[")).expect("an item");
            let is_edge = words(item).any(|word| word == "mod" || word == "use");
            let is_needed = item.starts_with("mod tests")
                || names.iter().all(|name| brings_crate(&manifest_of(&path), name));
            assert!(is_edge && is_needed, "{path}:{}: use an `if` on a constant of `features`", at + 1);
        }
    }
    assert!((50..=FEATURE_GATES).contains(&count), "the product has {count} lines that ask for a feature");
}

#[test]
fn each_feature_turns_on_only_what_it_needs() {
    // The name, and the features that it turns on. More would open ports, give permissions, or change stored files.
    let released = "autonat; control rooms; dns; exec control pairing private rooms; history rooms; kad rooms; \
        mail private rooms; mainline dns private quic rooms stun; mdns; metrics rooms; mqtt history rooms; \
        pairing control private rooms; portmap; private rooms; quic; relay-server rooms; stun quic; \
        terminal rooms; transfers rooms; web rooms";
    let others = "access autonat dns mdns quic stun; fuzzing internal quic stun; internal; libp2p-log; \
        member-page; minimal rooms; rooms; router autonat control dns mainline mdns pairing private quic rooms stun";
    let features = cargo_features("Cargo.toml");
    for row in released.split("; ").chain(others.split("; ")) {
        let (mut on, mut rest) = (BTreeSet::new(), Vec::from_iter(row.split(' ').next()));
        while let Some(name) = rest.pop() {
            let parts = features.get(name).unwrap_or_else(|| panic!("Cargo.toml lacks '{name}'"));
            rest.extend(parts.iter().map(String::as_str).filter(|part| !part.contains([':', '/'])));
            on.insert(name);
        }
        assert_eq!(on, row.split(' ').collect());
    }
    let all = warren::internal::FEATURES;
    let names: Vec<&str> = released.split("; ").filter_map(|row| row.split(' ').next()).collect();
    assert_eq!(all.iter().map(|part| part.name).collect::<Vec<_>>(), names);
    assert!(!cfg!(feature = "default") || all.iter().all(|part| part.is_built), "{all:?}");
}

#[test]
#[ignore = "needs git and a clone"]
fn no_file_contains_a_path_of_one_machine() {
    let files = Command::new("git").args(["ls-files", "-z"]).current_dir(root()).output().expect("git");
    assert!(files.status.success(), "{}", String::from_utf8_lossy(&files.stderr));
    let words = [concat!("/ho", "me/"), concat!("/ro", "ot/"), concat!("/Us", "ers/"), concat!("/wo", "rk/")];
    for file in String::from_utf8(files.stdout).expect("text").split_terminator('\0') {
        // Files that are deleted but not yet committed so, and pictures, say nothing.
        let Ok(text) = fs::read_to_string(root().join(file)) else { continue };
        for word in words {
            assert!(!text.contains(word), "{file} contains {word}");
        }
    }
}

/// A test that lacks something has `#[ignore = "needs ..."]`, and fails if it is run without it.
#[test]
fn no_test_passes_because_it_cannot_run() {
    for (path, _) in sources(&["src", "crates", "tests", "bench"]) {
        let source = read(&path);
        let is_all_tests = path.ends_with("/tests.rs") || path.split('/').any(|name| name == "tests");
        let tests = source.split_once("#[cfg(test)]\nmod tests {").map_or("", |(_, tests)| tests);
        // The subcommands of the lab's programs may skip, and tell `.ci/run` so.
        let is_program =
            path.starts_with("tests/system/") && path.contains("/src/") && !path.ends_with("/tests.rs");
        let code = blank(if is_all_tests && !is_program { &source } else { tests });
        let mut uses = code.split("verdict::").skip(1).filter_map(|rest| rest.split([';', '(']).next());
        let skips = uses.any(|names| words(names).any(|name| name == "skip" || name == "exit_code"));
        assert!(!skips, "{path} skips a test through the lab's verdict");
        for line in if is_all_tests { &source } else { tests }.lines() {
            let prints = ["print!(", "println!(", "writeln!("].iter().any(|call| line.contains(call));
            assert!(!(prints && line.to_ascii_lowercase().contains("skip")), "{path} skips a test: {line}");
        }
    }
    for test in tests() {
        // In the function itself or in its outermost condition; what is deeper belongs to a loop or a closure.
        let wrapper = if test.body.contains("in_virtual_time(|| {") { 4 } else { 0 };
        let too_deep = " ".repeat(test.indent + wrapper + 9);
        let mut lines = test.body.lines().filter(|line| !line.starts_with(&too_deep));
        let ends = ["return;", "return Ok(());", "else { return };", "else { return Ok(()) };"];
        let early = lines.find(|line| ends.iter().any(|end| line.ends_with(end)));
        assert_eq!(early, None, "{}: {} can end before it has tested anything", test.path, test.name);
    }
}

/// `.ci/run` runs ignored tests, and leaves out by name those that are slow or that another test starts.
#[test]
fn ci_runs_exactly_the_tests_that_are_not_ignored_or_need_something() {
    let script = read(".ci/run") + &read(".ci/steps.sh");
    let left_out: Vec<&str> =
        script.split("--skip ").skip(1).filter_map(|rest| rest.split([' ', ';', '\n']).next()).collect();
    assert!(script.contains("ignored_tests --ignored"));
    for Test { path, name, ignored, .. } in tests() {
        let full_name = path.trim_end_matches(".rs").replace('/', "::") + "::" + &name;
        let is_left_out = left_out.iter().any(|word| full_name.contains(word));
        let should_run = ignored.as_ref().is_none_or(|reason| reason.starts_with("needs "));
        assert!(!(should_run && is_left_out), "{path}: a --skip in .ci/run matches {name}; rename it");
        assert!(should_run || is_left_out, "{path}: {name} is ignored, but does not say what it \"needs \"");
    }
}

#[test]
fn a_function_is_counted_from_its_name_to_its_end() {
    let code = blank(
        "fn a(x: &str) -> bool {\n  x == \"}\" // }\n}\n/* fn no() {\n*/ fn b<'a>() {\n  '{'; r#\"}\"}\"#\n\n}",
    );
    assert_eq!(functions(&code), [("a".to_owned(), 3), ("b".to_owned(), 4)]);
    assert_eq!(functions(&blank("fn a() {\n  ['ü','}']; \"ü}\" // ü}\n}")), [("a".to_owned(), 3)]);
    assert_eq!(functions("fn a() -> [u8; 3] {\n}"), [("a".to_owned(), 2)]);
    assert_eq!(functions("fn a(B { c, .. }: B) {\n  d(|| {\n  })\n}"), [("a".to_owned(), 4)]);
    assert_eq!(functions("trait T { fn a(&self); fn b(&self) {\n} }"), [("b".to_owned(), 2)]);
}

/// A function with `#[test]`.
struct Test {
    path: String,
    name: String,
    /// The reason of its `#[ignore]`.
    ignored: Option<String>,
    /// Spaces before its `fn`.
    indent: usize,
    body: String,
}

fn tests() -> Vec<Test> {
    let mut tests = Vec::new();
    for (path, _) in sources(&["src", "crates", "tests", "bench", "cross"]) {
        let source = read(&path);
        for (at, _) in source.match_indices("#[test]\n") {
            let indent = source[..at].len() - source[..at].trim_end_matches(' ').len();
            let Some((attributes, function)) = source[at..].split_once("fn ") else { continue };
            let ignored = attributes.split_once("#[ignore").map(|(_, rest)| rest.split('"').nth(1));
            let end = format!("\n{}}}", " ".repeat(indent));
            tests.push(Test {
                path: path.clone(),
                name: words(function).next().expect("a name").into(),
                ignored: ignored.map(|reason| reason.unwrap_or_default().into()),
                indent,
                body: function.split(&end).next().expect("a body").into(),
            });
        }
    }
    assert!(tests.len() > 500, "this test has lost its way into the tests");
    tests
}

/// Whether a file has only tests and their helpers.
fn is_for_tests(path: &str) -> bool {
    path.ends_with("/tests.rs") || path.ends_with("/testing.rs") || path.contains("/tests/")
}

/// The manifest that defines the features of a source file. Most crates only repeat the main one's.
fn manifest_of(path: &str) -> String {
    match path.strip_prefix("crates/").and_then(|rest| rest.split_once('/')) {
        Some((name @ ("base" | "gossip" | "net"), _)) => format!("crates/{name}/Cargo.toml"),
        _ => "Cargo.toml".into(),
    }
}

/// Whether a feature adds another project's code, in its own crate or in one of `crates/`.
fn brings_crate(manifest: &str, feature: &str) -> bool {
    cargo_features(manifest)[feature].iter().any(|part| match part.split_once('/') {
        Some((package, feature)) => match package.trim_end_matches('?').strip_prefix("warren-") {
            Some(name) => brings_crate(&format!("crates/{name}/Cargo.toml"), feature),
            None => true,
        },
        None => part.starts_with("dep:"),
    })
}

/// The features in a manifest, each with what it turns on.
fn cargo_features(manifest: &str) -> BTreeMap<String, Vec<String>> {
    let manifest = read(manifest);
    let lines = manifest.lines().skip_while(|line| *line != "[features]").skip(1);
    let rows = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once(" = ["));
    rows.map(|(name, list)| (name.into(), list.split('"').skip(1).step_by(2).map(String::from).collect()))
        .collect()
}

/// The name of the constant that a line defines.
fn constant_in(line: &str) -> Option<&str> {
    let (visibility, rest) = line.split_once("const ")?;
    let is_item = visibility.is_empty() || visibility.starts_with("pub");
    words(rest).next().filter(|name| is_item && name.starts_with(char::is_uppercase))
}

/// The features that a line of code asks for.
fn gated_by(line: &str) -> Vec<&str> {
    line.split("feature = \"").skip(1).filter_map(|rest| rest.split('"').next()).collect()
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// Returns all Rust files below some directories, by their paths, with comments and literals blanked out.
fn sources(dirs: &[&str]) -> Vec<(String, String)> {
    // Blanking all files takes seconds, so the tests share the result.
    static ALL: LazyLock<Vec<(String, String)>> = LazyLock::new(read_sources);
    let mut files = Vec::new();
    for dir in dirs {
        let count = files.len();
        let prefix = format!("{dir}/");
        files.extend(ALL.iter().filter(|(path, _)| path.starts_with(&prefix)).cloned());
        assert!(files.len() > count, "{dir} has no Rust files");
    }
    files
}

fn read_sources() -> Vec<(String, String)> {
    let mut files = Vec::new();
    let mut dirs = Vec::from(["src", "crates", "tests", "bench", "cross"].map(|dir| root().join(dir)));
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display())) {
            let path = entry.expect("an entry").path();
            if path.is_dir() && !path.ends_with("target") && !path.ends_with("node_modules") {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let name = path.strip_prefix(root()).expect("below it").display().to_string();
                files.push((name, blank(&fs::read_to_string(&path).expect("text"))));
            }
        }
    }
    files
}

/// The code with comments and literals blanked out, line by line where it was.
///
/// This and the other scanners index bytes, which is many times as fast as an iterator in a development build.
pub(crate) fn blank(source: &str) -> String {
    let mut code = source.as_bytes().to_vec();
    let bytes = &mut code[..];
    let mut i = 0;
    while i < source.len() {
        let end = if matches!(bytes[i], b'/' | b'r' | b'"' | b'\'') { skip(source, i) } else { i };
        if end == i {
            i += 1;
        }
        while i < end {
            if bytes[i] != b'\n' {
                bytes[i] = b' ';
            }
            i += 1;
        }
    }
    String::from_utf8(code).expect("only whole characters are blanked")
}

/// Where the comment or literal that begins at `i` ends; `i` if none does.
fn skip(source: &str, i: usize) -> usize {
    let bytes = source.as_bytes();
    let at = |i: usize| if i < bytes.len() { bytes[i] } else { 0 };
    let find =
        |from: usize, end: &str| source[from..].find(end).map_or(source.len(), |i| from + i + end.len());
    match (at(i), at(i + 1)) {
        (b'/', b'/') => source[i..].find('\n').map_or(source.len(), |length| i + length),
        (b'/', b'*') => find(i + 2, "*/"),
        (b'r', b'"' | b'#') if i == 0 || !is_in_word(at(i - 1)) || at(i - 1) == b'b' => {
            let hashes = (i + 1..).take_while(|i| at(*i) == b'#').count();
            match at(i + 1 + hashes) {
                b'"' => find(i + 2 + hashes, &format!("\"{}", "#".repeat(hashes))),
                // A raw identifier.
                _ => i,
            }
        }
        (b'"', _) => end_of_quoted(bytes, i),
        // A character; otherwise the name of a lifetime.
        (b'\'', b'\\' | 0x80..) => end_of_quoted(bytes, i),
        (b'\'', _) if at(i + 2) == b'\'' => i + 3,
        _ => i,
    }
}

/// Behind the quote that closes the one at `i`.
fn end_of_quoted(bytes: &[u8], i: usize) -> usize {
    let mut end = i + 1;
    while end < bytes.len() && bytes[end] != bytes[i] {
        end += if bytes[end] == b'\\' { 2 } else { 1 };
    }
    (end + 1).min(bytes.len())
}

/// The functions of some blanked code with their lines; those inside of others are counted with both.
fn functions(code: &str) -> Vec<(String, usize)> {
    let mut functions = Vec::new();
    for (at, _) in code.match_indices("fn ") {
        let is_a_word = code[..at].chars().next_back().is_none_or(|c| !c.is_alphanumeric() && c != '_');
        let name = words(&code[at + 3..]).next().unwrap_or_default();
        if !is_a_word || name.is_empty() {
            continue;
        }
        let (mut depth, mut brackets, mut lines) = (0, 0, 1);
        for byte in &code.as_bytes()[at..] {
            match byte {
                b'[' | b'(' => brackets += 1,
                b']' | b')' => brackets -= 1,
                // A pattern among the parameters, or a constant in the type of an array.
                b'{' | b'}' if brackets > 0 => {}
                b'{' => depth += 1,
                b'}' if depth == 1 => {
                    functions.push((name.to_owned(), lines));
                    break;
                }
                b'}' => depth -= 1,
                b';' if depth == 0 && brackets == 0 => break,
                b'\n' => lines += 1,
                _ => {}
            }
        }
    }
    functions
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    let bytes = code.as_bytes();
    let mut at = 0;
    iter::from_fn(move || {
        while at < bytes.len() && !is_in_word(bytes[at]) {
            at += 1;
        }
        let start = at;
        at = end_of_word(bytes, start);
        if at > start { Some(&code[start..at]) } else { None }
    })
}

/// Where the word that begins at `i` ends; `i` if none does.
pub(crate) fn end_of_word(bytes: &[u8], mut i: usize) -> usize {
    while i < bytes.len() && is_in_word(bytes[i]) {
        i += 1;
    }
    i
}

/// Outside of comments and literals, only names have characters beyond ASCII.
fn is_in_word(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | 0x80..)
}
