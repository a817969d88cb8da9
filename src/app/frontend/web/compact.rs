//! Strips comment lines, empty lines and indentation from the web page's files at compile time, to keep the
//! program small. The line break after a statement or a brace goes too, since every statement ends with a
//! semicolon or a block.
//!
//! A line is kept or dropped as a whole, depending on how it begins. So in these files no code may follow a
//! comment that begins a line, and a string must not span lines. A real minifier would save less than 1 kB
//! more, once the program is compressed with xz.

/// Like `include_bytes!`, but compacts the file.
macro_rules! include_compact {
    ($path:expr) => {{
        const SOURCE: &[u8] = include_bytes!($path);
        const KEPT: [u8; compact::copy(SOURCE, &mut [])] = {
            let mut kept = [0; _];
            compact::copy(SOURCE, &mut kept);
            kept
        };
        &KEPT
    }};
}
pub(super) use include_compact;

/// Copies the compacted `source` into `kept`, and returns its length. Call it with an empty `kept` to get
/// only the length.
pub(super) const fn copy(mut source: &[u8], kept: &mut [u8]) -> usize {
    let mut length = 0;
    // Whether the previous line ended inside a block comment.
    let mut is_in_block = false;
    while !source.is_empty() {
        let mut line;
        (line, source) = split_line(source.trim_ascii_start());
        if is_in_block || matches!(line, [b'/', b'*', ..]) {
            is_in_block = !matches!(line.trim_ascii_end(), [.., b'*', b'/']);
        } else if !matches!(line, [b'/', b'/', ..] | [b'<', b'!', b'-', b'-', ..]) {
            if matches!(line, [.., b';' | b'{' | b'}', b'\n']) && !has_comment(line) {
                line = line.trim_ascii_end();
            }
            if let Some((filled, _)) = kept.split_at_mut_checked(length + line.len()) {
                filled.split_at_mut(length).1.copy_from_slice(line);
            }
            length += line.len();
        }
    }
    length
}

/// Whether a line has `//`, which may begin a comment that needs its line break.
const fn has_comment(mut line: &[u8]) -> bool {
    while let [first, rest @ ..] = line {
        if *first == b'/' && matches!(rest, [b'/', ..]) {
            return true;
        }
        line = rest;
    }
    false
}

/// Splits off the first line, including its line break.
const fn split_line(source: &[u8]) -> (&[u8], &[u8]) {
    let mut rest = source;
    while let [byte, after @ ..] = rest {
        rest = after;
        if *byte == b'\n' {
            break;
        }
    }
    source.split_at(source.len() - rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compacted(source: &str) -> String {
        let mut kept = vec![0; copy(source.as_bytes(), &mut [])];
        copy(source.as_bytes(), &mut kept);
        String::from_utf8(kept).expect("whole lines are left out")
    }

    #[test]
    fn comment_lines_empty_lines_and_indentation_are_left_out() {
        let source = "// é\n\n/**\n * Why.\n */\nif (a) {\n  /* Why. */\n  b();\n}\n<!-- Why. -->\n// end";
        assert_eq!(compacted(source), "if (a) {b();}");
    }

    #[test]
    fn the_rest_of_a_line_stays() {
        let source = "* { a: b; }open(`ws://${host}/*`, \"a; // b\"); // ms;\nend";
        assert_eq!(compacted(source), source);
    }

    #[test]
    fn the_page_has_no_code_behind_a_comment_and_no_string_of_several_lines() {
        // Icons and manifests are served as they are.
        for (path, _, served) in super::super::FILES.iter().filter(|(_, kind, _)| kind.starts_with("text/")) {
            let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/app/frontend/web/page");
            let path = if *path == "/" { "/index.html" } else { path };
            let source = std::fs::read_to_string(format!("{folder}{path}")).expect("a served file");
            for line in source.lines().map(str::trim) {
                let is_block = line.starts_with("/*") || line.starts_with('*');
                let behind = line.split_once("*/").map_or("", |(_, behind)| behind);
                assert!(!is_block || behind.is_empty(), "{path}: code would be lost in: {line}");
                let is_joined = line.ends_with([';', '{', '}']);
                assert!(
                    !is_joined || !path.ends_with(".html"),
                    "{path}: a space would be lost after: {line}"
                );
                let is_whole = line.split_once("-->").is_some_and(|(_, behind)| behind.is_empty());
                assert!(!line.starts_with("<!--") || is_whole, "{path}: not one comment: {line}");
            }
            for line in String::from_utf8_lossy(served).lines() {
                // Within a class of a regular expression, a backtick begins no string.
                let is_open = line.replace("`]*", "").matches('`').count() % 2 == 1;
                assert!(!is_open, "{path}: a string has several lines at: {line}");
            }
        }
    }
}
