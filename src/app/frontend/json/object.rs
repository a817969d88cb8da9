//! A builder that writes a JSON object straight into a string. The frontends encode their JSON lines with it.

use super::value::push_string;

/// A JSON object under construction, its fields in the order they are given.
#[derive(Clone)]
pub(crate) struct Object(pub(super) String);

impl Object {
    pub(crate) fn new() -> Self {
        Self("{".into())
    }

    /// Starts an object with the field `event`.
    pub(crate) fn event(name: &str) -> Self {
        Self::new().text("event", name)
    }

    /// Starts an object with the field `cmd`.
    pub(crate) fn command(name: &str) -> Self {
        Self::new().text("cmd", name)
    }

    /// Returns the name that was given to [`Self::command`], or `None` if the object began otherwise.
    pub(crate) fn command_name(&self) -> Option<&str> {
        self.0.strip_prefix(r#"{"cmd":""#)?.split('"').next()
    }

    /// Reopens the result of [`Self::line`], to add more fields.
    pub(crate) fn continued(mut line: String) -> Self {
        line.pop();
        Self(line)
    }

    pub(crate) fn text(self, name: &str, value: &str) -> Self {
        let mut object = self.raw(name, "");
        push_string(&mut object.0, value);
        object
    }

    /// Adds the string form of a value.
    pub(crate) fn show(self, name: &str, value: &impl ToString) -> Self {
        self.text(name, &value.to_string())
    }

    /// Adds the string form of a value, if there is one.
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

    /// Adds a flag only if it is true.
    pub(crate) fn flag_if(self, name: &str, value: bool) -> Self {
        if value { self.flag(name, true) } else { self }
    }

    pub(crate) fn maybe_number(self, name: &str, value: Option<f64>) -> Self {
        match value {
            Some(value) => self.number(name, value),
            None => self,
        }
    }

    /// Adds an array of values that are encoded as JSON already.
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

    /// Adds a value that is encoded as JSON already. Field names are constants and need no escaping.
    pub(super) fn raw(mut self, name: &str, value: &str) -> Self {
        if self.0.len() > 1 {
            self.0.push(',');
        }
        for part in ["\"", name, "\":", value] {
            self.0 += part;
        }
        self
    }

    /// Closes the object, and returns it without a line break.
    pub(crate) fn line(mut self) -> String {
        self.0.push('}');
        self.0
    }
}

/// Encodes an array. It is not generic, so that it is compiled only once.
fn array(next: &mut dyn FnMut() -> Option<String>) -> String {
    format!("[{}]", Vec::from_iter(std::iter::from_fn(next)).join(","))
}
