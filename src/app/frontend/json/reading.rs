//! Reads the JSON lines that a node writes. The command-line clients and the text renderer use it.

use tinyjson::JsonValue;

use super::value::{self, field};

/// Parses one line from a node. Returns `None` if it is not a JSON object.
pub(crate) fn read(line: &str) -> Option<JsonValue> {
    value::parse(line).ok().filter(|value| matches!(value, JsonValue::Object(_)))
}

/// Lenient access to the fields of a JSON object. A field that is missing or has another type reads as empty.
pub(crate) trait Reading {
    /// Returns a string field.
    fn text(&self, name: &str) -> &str;

    /// Whether there is such a field.
    fn has(&self, name: &str) -> bool;

    /// Returns a numeric field. Integers are exact up to 2^53.
    fn number(&self, name: &str) -> Option<f64>;

    /// Returns the strings in an array field.
    fn texts(&self, name: &str) -> Vec<&str>;

    /// Returns the elements of an array field.
    fn list(&self, name: &str) -> &[JsonValue];
}

impl Reading for JsonValue {
    fn text(&self, name: &str) -> &str {
        field(self, name).and_then(text).unwrap_or_default()
    }

    fn has(&self, name: &str) -> bool {
        field(self, name).is_some()
    }

    fn number(&self, name: &str) -> Option<f64> {
        if let Some(JsonValue::Number(number)) = field(self, name) { Some(*number) } else { None }
    }

    fn texts(&self, name: &str) -> Vec<&str> {
        self.list(name).iter().filter_map(text).collect()
    }

    fn list(&self, name: &str) -> &[JsonValue] {
        if let Some(JsonValue::Array(values)) = field(self, name) { values } else { &[] }
    }
}

fn text(value: &JsonValue) -> Option<&str> {
    if let JsonValue::String(text) = value { Some(text) } else { None }
}
