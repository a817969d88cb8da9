//! Parses JSON values and encodes JSON strings (RFC 8259).
//!
//! Simple flat objects take a fast path. tinyjson parses all other input, after a scan has checked that its
//! nesting and size are safe.

use std::{collections::HashMap, fmt::Write as _};

use tinyjson::{JsonParseError, JsonValue};
use warren_model::{limits::GRANTS, scan};

use crate::app::frontend::limits;

/// Maximum number of values in a command, those of inner arrays and objects included. A command has few
/// fields, but a client may add its own, and an upgrade has two lists of up to `GRANTS` entries.
///
/// This bounds the parsing time. A static binary takes some 17 µs to parse a number of 17 digits, four times
/// that with an exponent, and a router 20 times as long (`cross/build` explains why). A line has room for
/// 5,000 such numbers.
///
/// It also bounds the memory. The largest value is an object with one field, which takes 340 bytes, so a
/// parsed command has at most 350 kB beside its strings. The node parses one command at a time.
const COMMAND_VALUES: usize = 1024;

const _: () = assert!(2 * GRANTS < COMMAND_VALUES, "the lists of an upgrade fit");

/// Parses one JSON value. The error completes a sentence about the text ("is not JSON: ..."), and may quote
/// much of it.
pub(super) fn parse(text: &str) -> Result<JsonValue, String> {
    parse_at_most(text, usize::MAX)
}

/// Like [`parse`], in bounded time and memory.
pub(super) fn parse_command(text: &str) -> Result<JsonValue, String> {
    parse_at_most(text, COMMAND_VALUES)
}

fn parse_at_most(text: &str, max_values: usize) -> Result<JsonValue, String> {
    if let Some(value) = parse_flat_object(text) {
        return Ok(value);
    }
    // For a text that is not JSON, these counts are at least what tinyjson meets before it finds the error.
    let mut depth = 0_usize;
    let mut values = 0;
    for (_, byte) in BytesOutsideStrings::of(text) {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        // tinyjson recurses for each level, and could overflow the stack.
        if depth > limits::JSON_DEPTH {
            return Err(format!("is nested more than {} deep, or lacks a quote", limits::JSON_DEPTH));
        }
        // An opening bracket begins the first value of an array or object, and a comma each further one.
        values += usize::from(matches!(byte, b'[' | b'{' | b','));
        if values > max_values {
            return Err(format!("has more than {max_values} values, or lacks a quote"));
        }
    }
    text.parse().map_err(|e: JsonParseError| format!("is not JSON: {e}"))
}

/// Returns the source text of a numeric field, since an `f64` would lose digits. `object` must be valid JSON.
pub(super) fn number_text<'a>(object: &'a str, name: &str) -> &'a str {
    // Fast path: clients put the `id` last, after a long text.
    let rest = object.strip_suffix('}').unwrap_or_default().trim_end_matches(|c: char| c.is_ascii_digit());
    if name == "id" && rest.ends_with(",\"id\":") {
        return &object[rest.len()..object.len() - 1];
    }
    // Scan the fields of the outermost object. If several have this name, the last one counts, as in `field`.
    let mut depth = 0;
    // Where the current key or value begins.
    let mut start = 0;
    let mut is_wanted_key = false;
    let mut number = "";
    for (at, byte) in BytesOutsideStrings::of(object) {
        match byte {
            b':' if depth == 1 => {
                is_wanted_key =
                    matches!(object[start..at].parse(), Ok(JsonValue::String(key)) if key == name);
            }
            b',' | b'}' if depth == 1 && is_wanted_key => number = object[start..at].trim(),
            _ => {}
        }
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        if matches!(byte, b'{' | b':' | b',') {
            start = at + 1;
        }
    }
    number
}

/// Iterates over the bytes of a JSON text that are outside of strings, with their positions.
struct BytesOutsideStrings<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> BytesOutsideStrings<'a> {
    fn of(text: &'a str) -> Self {
        Self { bytes: text.as_bytes(), at: 0 }
    }
}

impl Iterator for BytesOutsideStrings<'_> {
    type Item = (usize, u8);

    fn next(&mut self) -> Option<(usize, u8)> {
        let mut is_in_string = false;
        loop {
            let byte = *self.bytes.get(self.at)?;
            self.at += 1;
            match byte {
                b'"' => is_in_string = !is_in_string,
                b'\\' if is_in_string => self.at += 1,
                _ if is_in_string => {}
                _ => return Some((self.at - 1, byte)),
            }
        }
    }
}

/// Returns a field of an object. Of several fields with this name, returns the last.
pub(in crate::app::frontend) fn field<'a>(value: &'a JsonValue, name: &str) -> Option<&'a JsonValue> {
    if let JsonValue::Object(fields) = value { fields.get(name) } else { None }
}

/// Formats a value for an error message. The contents of an array or object are elided.
pub(super) fn brief(value: &JsonValue) -> String {
    match value {
        JsonValue::Null => "null".into(),
        JsonValue::Boolean(is_so) => is_so.to_string(),
        JsonValue::Number(number) => number.to_string(),
        JsonValue::String(text) => string(text),
        JsonValue::Array(_) => "[…]".into(),
        JsonValue::Object(_) => "{…}".into(),
    }
}

/// Encodes a string as JSON, on one line.
pub(in crate::app::frontend) fn string(text: &str) -> String {
    let mut json = String::new();
    push_string(&mut json, text);
    json
}

pub(super) fn push_string(json: &mut String, mut text: &str) {
    // Reserve space for some escapes and the following fields, so that a long text is not copied again.
    json.reserve(text.len() + text.len() / 16 + 2);
    json.push('"');
    loop {
        let (plain, rest) = text.split_at(plain_length(text));
        *json += plain;
        // Writing to a string cannot fail.
        let _ = match rest.as_bytes() {
            [] => return json.push('"'),
            [b'"', ..] => json.write_str("\\\""),
            [b'\\', ..] => json.write_str("\\\\"),
            [b'\n', ..] => json.write_str("\\n"),
            [b'\r', ..] => json.write_str("\\r"),
            [b'\t', ..] => json.write_str("\\t"),
            [byte, ..] => write!(json, "\\u{byte:04x}"),
        };
        text = &rest[1..];
    }
}

/// Returns the length of the prefix that needs no escaping.
fn plain_length(text: &str) -> usize {
    // Besides the control characters below 0x20, the scan stops at a quote, a backslash and DEL. With
    // `false`, it does not stop at spaces and non-ASCII bytes.
    scan::plain_length(text.as_bytes(), *b"\"\\\x7f", false)
}

/// Parses the common case several times as fast as tinyjson: an object of strings, booleans and small
/// numbers, without rare escapes. It may have `null`, and spaces after colons and commas, as Python writes
/// them. After `None`, the text may still be valid JSON.
///
/// tinyjson takes 1 µs for each message of 128 bytes, which `bench/pipe` would pay at both of its ends.
fn parse_flat_object(text: &str) -> Option<JsonValue> {
    let mut rest = text.strip_prefix('{')?;
    let mut fields = HashMap::with_capacity(14);
    for _ in 0..COMMAND_VALUES {
        let name = take_string(&mut rest)?;
        rest = rest.strip_prefix(':')?.trim_start_matches(' ');
        let value = if rest.starts_with('"') {
            JsonValue::String(take_string(&mut rest)?)
        } else {
            let word;
            (word, rest) = rest.split_at(rest.bytes().position(|byte| !byte.is_ascii_alphanumeric())?);
            match word.as_bytes() {
                b"true" | b"false" => JsonValue::Boolean(word == "true"),
                b"null" => JsonValue::Null,
                // JSON forbids leading zeros.
                [b'0', _, ..] => return None,
                _ => JsonValue::Number(word.parse::<u64>().ok()? as f64),
            }
        };
        fields.insert(name, value);
        if rest == "}" {
            return Some(JsonValue::Object(fields));
        }
        rest = rest.strip_prefix(',')?.trim_start_matches(' ');
    }
    None
}

/// Parses a string at the start of `text`, and advances `text` past it. Supports only the common escapes.
fn take_string(text: &mut &str) -> Option<String> {
    let mut rest = text.strip_prefix('"')?;
    let mut string = String::new();
    loop {
        let plain;
        (plain, rest) = rest.split_at(plain_length(rest));
        string += plain;
        string.push(match rest.as_bytes() {
            [b'"', ..] => break,
            [b'\\', b'n', ..] => '\n',
            [b'\\', b't', ..] => '\t',
            [b'\\', byte @ (b'"' | b'\\'), ..] => char::from(*byte),
            _ => return None,
        });
        rest = &rest[2..];
    }
    *text = &rest[1..];
    Some(string)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The depth of a parsed value.
    fn depth_of(value: &JsonValue) -> usize {
        match value {
            JsonValue::Array(values) => 1 + values.iter().map(depth_of).max().unwrap_or_default(),
            JsonValue::Object(fields) => 1 + fields.values().map(depth_of).max().unwrap_or_default(),
            _ => 0,
        }
    }

    /// Values whose strings contain brackets and quotes.
    fn values() -> impl Strategy<Value = JsonValue> {
        let string = || r#"[\[\]{}"\\a]{0,6}"#;
        let leaf = prop_oneof![string().prop_map(JsonValue::String), Just(JsonValue::Null)];
        let tree = leaf.prop_recursive(4, 30, 3, move |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..3).prop_map(JsonValue::Array),
                proptest::collection::hash_map(string(), inner, 0..3).prop_map(JsonValue::Object),
            ]
        });
        let wrapped = |(tree, times)| (0..times).fold(tree, |value, _| JsonValue::Array(vec![value]));
        (tree, 0..limits::JSON_DEPTH + 2).prop_map(wrapped)
    }

    #[test]
    fn values_are_read_and_written() {
        let text = r#" {"a":[1,-0.5e+3,true,null,{}],"b":"\u00fc\ud83e\uddab\n\/","a":[]} "#;
        let value = parse(text).expect("JSON");
        assert_eq!(field(&value, "a"), Some(&JsonValue::Array(Vec::new())), "the last one counts");
        assert_eq!(field(&value, "b"), Some(&JsonValue::String("ü🦫\n/".into())));
        assert_eq!(string("ü\"\n\u{1b}\\"), r#""ü\"\n\u001b\\""#);
    }

    #[test]
    fn the_default_output_of_python_takes_the_fast_path() {
        let text = r#"{"cmd": "send", "subject": null, "retain": true, "id": 7}"#;
        assert_eq!(parse_flat_object(text), Some(text.parse().expect("JSON")));
    }

    #[test]
    fn errors_name_what_is_wrong() {
        for (text, part) in [
            ("", "EOF"),
            (r#"{"a":1"#, "EOF"),
            ("[1,]", "col:3: Invalid character: ]"),
            ("{a:1}", "Invalid character: a"),
            ("01", "must not start with 0"),
            ("1.e3", "must not be empty"),
            ("-", "must not be empty"),
            ("+1", "Invalid character: +"),
            ("tru", "EOF"),
            (r#""\x""#, "invalid escaped character"),
            ("\"a\nb\"", "control character"),
            (r#""\ud800\u0041""#, "Invalid UTF-16"),
            (r#""\udc00""#, "Invalid UTF-16"),
            ("{} {}", "got character '{'"),
        ] {
            let why = parse(text).expect_err(text);
            assert!(why.contains(part), "{text}: {why}");
        }
    }

    #[test]
    fn the_depth_is_limited() {
        let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(parse(&nested(limits::JSON_DEPTH)).is_ok());
        for text in [nested(limits::JSON_DEPTH + 1), "[".repeat(limits::LINE_BYTES), "{\"a\":".repeat(50_000)]
        {
            assert!(parse(&text).expect_err("too deep").contains("nested more than 16 deep"));
        }
    }

    #[test]
    fn the_values_of_a_command_are_limited() {
        let flat = |values: usize| format!(r#"{{"a":"b,c"{}}}"#, r#","d":1"#.repeat(values - 1));
        let nested = |values: usize| format!(r#"{{"a":["],"{}]}}"#, ",1e5".repeat(values - 2));
        for object in [flat, nested] {
            assert!(parse_command(&object(COMMAND_VALUES)).is_ok());
            let why = parse_command(&object(COMMAND_VALUES + 1)).expect_err("too many");
            assert!(why.contains("more than 1024 values"), "{why}");
            assert!(parse(&object(COMMAND_VALUES + 1)).is_ok());
        }
    }

    #[test]
    fn the_text_of_a_number_is_that_of_the_last_outer_field_with_the_name() {
        for object in [
            r#"{"id":1.50}"#,
            r#"{"id":2, "id" : 1.50 ,"a":{"b":[3],"id":4},"\"id":5,"c":"\",\"id\":6"}"#,
            r#"{"id":{"a":[2,3]},"\u0069d":1.50}"#,
        ] {
            assert_eq!(number_text(object, "id"), "1.50", "{object}");
        }
    }

    proptest! {
        #[test]
        fn a_flat_object_is_what_tinyjson_makes_of_it(
            text in r#"\{( ?"[ab]": {0,2}("([aé"\\\n\x7f]|\\[ntu"\\/]){0,3}"|true|false|null|[-+]?[0-9]{1,20}(e1|\.5)?)[,,,} ]){1,3}\}?"#,
        ) {
            for text in [text.clone(), text.trim_end_matches([',', '}']).to_owned() + "}"] {
                prop_assert_eq!(parse(&text).ok(), text.parse().ok(), "{}", text);
            }
        }

        #[test]
        fn any_string_is_read_as_it_was_written(text: String, end in r#"["\\\x00-\x20\x7f]{0,4}"#) {
            let text = text + &end;
            prop_assert_eq!(string(&text).parse().ok(), Some(JsonValue::String(text)));
        }

        #[test]
        fn the_depth_is_that_of_the_value(value in values()) {
            let text = value.stringify().expect("strings can be written");
            prop_assert_eq!(parse(&text).ok(), (depth_of(&value) <= limits::JSON_DEPTH).then_some(value));
        }

        #[test]
        fn any_text_is_a_value_or_an_error(text: String) {
            let _ = parse(&text);
        }

        #[test]
        fn no_text_uses_up_the_stack(piece in r#"[\[{"\\:a0, \]}]{1,9}"#, end in r#"["\\\]}]{0,9}"#) {
            let _ = parse(&(piece.repeat(limits::LINE_BYTES / piece.len()) + &end));
        }
    }
}
