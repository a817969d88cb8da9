//! The manual: its links lead somewhere, and what it copies from the code is the same.
//! `docs/examples.py` runs its shell examples.

use std::{
    fs,
    path::{Path, PathBuf},
};

const INDEX: &str = "docs/README.md";

/// The pages beside CONTRIBUTING.md that describe the code.
const FOR_CONTRIBUTORS: [&str; 3] = ["ARCHITECTURE.md", "DEVELOPMENT.md", "WIRE.md"];

#[test]
fn links_and_anchors_lead_somewhere() {
    let mut broken = Vec::new();
    for page in pages() {
        for link in links(&read(&page)) {
            let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !root().join(&target).exists() {
                broken.push(format!("{}: '{link}' leads to no file", page.display()));
            } else if !anchor.is_empty() && !anchors(&read(&target)).iter().any(|known| known == anchor) {
                broken.push(format!("{}: '{link}' leads to no heading", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn the_index_lists_every_page() {
    assert!(links(&read("README.md")).iter().any(|link| link == INDEX), "README.md lacks {INDEX}");
    let listed = links(&read(INDEX));
    for page in pages().iter().filter(|page| page.starts_with("docs") && *page != Path::new(INDEX)) {
        let is_listed = listed.iter().any(|link| *page == Path::new("docs").join(link));
        assert!(is_listed, "{INDEX} lacks {}", page.display());
    }
}

/// Comments, messages and scripts name pages as `docs/FOLDER/NAME.md`, in lower case.
#[test]
fn pages_that_other_files_name_exist() {
    let mut named = 0;
    for file in files(Path::new("")) {
        let Ok(text) = fs::read_to_string(root().join(&file)) else { continue };
        // The man page escapes its hyphens.
        for rest in text.replace("\\-", "-").split("docs/").skip(1) {
            let end = rest.find(|c: char| !c.is_ascii_lowercase() && !"-/".contains(c)).unwrap_or(rest.len());
            if end > 0 && rest[end..].starts_with(".md") {
                let page = format!("docs/{}.md", &rest[..end]);
                assert!(root().join(&page).exists(), "{} names {page}, which is missing", file.display());
                named += 1;
            }
        }
    }
    assert!(named > 50, "this test sees only {named} names of pages");
}

#[test]
fn sources_that_the_manual_names_exist() {
    let mut missing = Vec::new();
    let mut pages = pages();
    pages.retain(|page| page.starts_with("docs"));
    pages.extend(FOR_CONTRIBUTORS.map(PathBuf::from));
    for page in &pages {
        let text = read(page);
        let is_source = |word: &&str| word.starts_with("src/") || word.contains('/') && word.ends_with(".rs");
        let exists = |path: &&str| ["", "src"].iter().any(|dir| root().join(dir).join(path).exists());
        let paths = text.split('`').filter(is_source).filter(|path| !exists(path));
        missing.extend(paths.map(|path| format!("{} names {path}", page.display())));
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[test]
fn the_test_vector_is_that_of_the_code() {
    let page = read("WIRE.md");
    let block = page.split("```hex").nth(1).and_then(|rest| rest.split("```").next());
    let vector: String = block.expect("a block of hex").split_whitespace().collect();
    let literals: String =
        read("crates/model/src/envelope/tests.rs").split('"').filter(|part| is_hex(part)).collect();
    assert!(
        vector.len() > 200 && literals.contains(&vector),
        "crates/model/src/envelope/tests.rs tests another vector"
    );
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The targets of a page's links within the repository.
fn links(page: &str) -> Vec<String> {
    let starts = prose(page).flat_map(|line| line.split("](").skip(1));
    let targets = starts.filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://")).map(String::from).collect()
}

/// The anchors of a page's headings, as GitHub makes them.
fn anchors(page: &str) -> Vec<String> {
    let headings = prose(page).filter(|line| line.starts_with('#'));
    let words =
        headings.map(|line| line.trim_start_matches('#').trim().to_ascii_lowercase().replace(' ', "-"));
    words.map(|words| words.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")).collect()
}

/// The lines outside of code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("\n```").step_by(2).flat_map(str::lines)
}

fn pages() -> Vec<PathBuf> {
    let mut pages = files(Path::new(""));
    pages.retain(|file| file.extension().is_some_and(|extension| extension == "md"));
    assert!(pages.len() > 10, "this test has lost its way: {pages:?}");
    pages
}

/// The project's files below a folder, relative to the root.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(folder)).expect("a folder") {
        let entry = entry.expect("an entry");
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_hidden = name.starts_with('.') && ![".ci", ".github"].contains(&name.as_str());
        if is_hidden || ["target", "node_modules", "corpus"].contains(&name.as_str()) {
            continue;
        }
        if entry.file_type().expect("a type").is_dir() {
            found.extend(files(&folder.join(name)));
        } else {
            found.push(folder.join(name));
        }
    }
    found
}

fn read(file: impl AsRef<Path>) -> String {
    let path = root().join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}
