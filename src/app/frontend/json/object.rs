//! Writes JSON objects.

use super::value::push_string;

/// A JSON object under construction, its fields in the order they are given.
#[derive(Clone)]
pub(crate) struct Object(pub(super) String);

impl Object {
    pub(crate) fn new() -> Self {
        Self("{".into())
    }

    pub(crate) fn event(name: &str) -> Self {
        Self::new().text("event", name)
    }

    pub(crate) fn command(name: &str) -> Self {
        Self::new().text("cmd", name)
    }

    /// Opens a line of this module again, for more fields.
    pub(crate) fn continued(mut line: String) -> Self {
        line.pop();
        Self(line)
    }

    pub(crate) fn text(self, name: &str, value: &str) -> Self {
        let mut object = self.raw(name, "");
        push_string(&mut object.0, value);
        object
    }

    pub(crate) fn show(self, name: &str, value: &impl ToString) -> Self {
        self.text(name, &value.to_string())
    }

    pub(crate) fn maybe(self, name: &str, value: Option<&impl ToString>) -> Self {
        match value {
            Some(value) => self.show(name, value),
            None => self,
        }
    }

    pub(crate) fn number(self, name: &str, value: impl ToString) -> Self {
        self.raw(name, &value.to_string())
    }

    pub(crate) fn flag(self, name: &str, value: bool) -> Self {
        self.raw(name, if value { "true" } else { "false" })
    }

    /// A flag that is left out unless it is true.
    pub(crate) fn flag_if(self, name: &str, value: bool) -> Self {
        if value { self.flag(name, true) } else { self }
    }

    pub(crate) fn maybe_number(self, name: &str, value: Option<f64>) -> Self {
        match value {
            Some(value) => self.number(name, value),
            None => self,
        }
    }

    pub(crate) fn array(self, name: &str, mut values: impl Iterator<Item = String>) -> Self {
        self.raw(name, &array(&mut || values.next()))
    }

    /// Adds a command's `id`, which is JSON already.
    pub(super) fn id(self, id: Option<&str>) -> Self {
        match id {
            Some(id) => self.raw("id", id),
            None => self,
        }
    }

    /// Field names are constants and need no escaping.
    pub(super) fn raw(mut self, name: &str, value: &str) -> Self {
        if self.0.len() > 1 {
            self.0.push(',');
        }
        for part in ["\"", name, "\":", value] {
            self.0 += part;
        }
        self
    }

    pub(crate) fn line(mut self) -> String {
        self.0.push('}');
        self.0
    }
}

fn array(next: &mut dyn FnMut() -> Option<String>) -> String {
    format!("[{}]", Vec::from_iter(std::iter::from_fn(next)).join(","))
}
