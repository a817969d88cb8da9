//! Describes one option or operand: a row in the table of a subcommand.
//!
//! A row starts with [`switch`], [`value`] or [`operand`], and is refined by the `const` methods of [`Spec`].
//! [`Field`] stores the parsed values in the fields of a struct.

use warren_base::spelling;
use warren_model::features::Feature;

use super::path::path;

/// The subcommand that runs a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// `warren run`: a node that takes part in rooms.
    #[default]
    Run,
    /// `warren relay`: a node that helps others connect.
    Relay,
}

/// When a changed option takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// At the next start of the node.
    Start,
    /// When a running node reloads its configuration.
    Reload,
}

/// How often an argument may be given.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Times {
    Optional,
    Once,
    Many,
}

/// An option or an operand.
pub(crate) struct Spec {
    /// The name, with `_` for `-`.
    pub(crate) field: &'static str,
    /// The heading of the help section that begins with this row, or an empty string.
    pub(super) heading: &'static str,
    pub(super) help: &'static str,
    /// The placeholder for the value in the help. A switch has none.
    pub(super) value: Option<&'static str>,
    pub(super) short: Option<char>,
    /// Whether the help leaves the option out.
    pub(super) is_hidden: bool,
    /// Whether the short `--help` lists the option.
    pub(super) is_everyday: bool,
    /// The one subcommand that has this option, if `run` and `relay` do not both have it.
    only: Option<Mode>,
    /// Whether a change takes effect at a reload, or only at the next start.
    pub(super) needs: Needs,
    /// The name of the feature that the option needs, if this build lacks that feature.
    pub(super) missing_feature: Option<&'static str>,
    /// The values that shell completion proposes, separated by spaces.
    pub(super) choices: &'static str,
    /// The field of the JSON command that receives the value. Empty if only the client uses the argument.
    pub(crate) json_key: &'static str,
    pub(crate) times: Times,
    /// Whether the argument is positional, and so has no name on the command line.
    pub(crate) is_operand: bool,
    /// Whether the JSON field is a number instead of a string.
    pub(crate) is_number: bool,
    /// Whether a slash command in a chat accepts the option, too.
    pub(crate) is_in_chat: bool,
}

/// An option without a value.
pub(crate) const fn switch() -> Spec {
    Spec {
        field: "",
        heading: "",
        help: "",
        value: None,
        short: None,
        is_hidden: false,
        is_everyday: false,
        only: None,
        needs: Needs::Start,
        missing_feature: None,
        choices: "",
        json_key: "",
        times: Times::Many,
        is_operand: false,
        is_number: false,
        is_in_chat: false,
    }
}

/// An option with a value, which the help calls `name`.
pub(crate) const fn value(name: &'static str) -> Spec {
    Spec { value: Some(name), times: Times::Optional, ..switch() }
}

/// A required positional argument.
pub(crate) const fn operand() -> Spec {
    Spec { is_operand: true, times: Times::Once, ..switch() }
}

/// Strips the prefix from a raw identifier such as `r#as`.
pub(super) const fn unraw(field: &str) -> &str {
    if let [b'r', b'#', ..] = field.as_bytes() { field.split_at(2).1 } else { field }
}

impl Spec {
    pub(crate) fn is_switch(&self) -> bool {
        self.value.is_none() && !self.is_operand
    }

    pub(crate) const fn times(self, times: Times) -> Self {
        Spec { times, ..self }
    }

    /// Sets how often the argument may be given from the type of its field.
    pub(super) const fn of<T: Occurrences>(self) -> Self {
        self.times(T::TIMES)
    }

    /// Marks an operand after which all words are operands, too. Only `parser!` acts on this marker.
    pub(super) const fn greedy(self) -> Self {
        self
    }

    /// Sets the known values, separated by spaces. Other values are not rejected here.
    pub(super) const fn one_of(self, choices: &'static str) -> Self {
        Spec { choices, ..self }
    }

    /// Passes the value as a string in the field `json_key` of the JSON command.
    pub(crate) const fn json_field(self, json_key: &'static str) -> Self {
        Spec { json_key, ..self }
    }

    /// Passes the value as a number in the field `json_key` of the JSON command.
    pub(crate) const fn json_number_field(self, json_key: &'static str) -> Self {
        Spec { json_key, is_number: true, ..self }
    }

    /// Makes the slash command in a chat accept this option, too.
    pub(crate) const fn in_chat(self) -> Self {
        Spec { is_in_chat: true, ..self }
    }

    pub(crate) const fn short(self, letter: char) -> Self {
        Spec { short: Some(letter), ..self }
    }

    /// Restricts the option to either `run` or `relay`.
    pub(super) const fn only(self, mode: Mode) -> Self {
        Spec { only: Some(mode), ..self }
    }

    /// Marks an option that a running node applies when it reloads its configuration.
    pub(super) const fn reloads(self) -> Self {
        Spec { needs: Needs::Reload, ..self }
    }

    /// Makes the option depend on a feature. A build without the feature hides the option, and rejects any
    /// value but `off`.
    pub(super) const fn needs(self, feature: Feature) -> Self {
        if feature.is_built { self } else { Spec { missing_feature: Some(feature.noun), ..self.hidden() } }
    }

    /// Lists the option in the short `--help`, and not only in `--help-all`.
    pub(super) const fn everyday(self) -> Self {
        Spec { is_everyday: true, ..self }
    }

    /// Hides the option from the help. The man page still lists it.
    pub(super) const fn hidden(self) -> Self {
        Spec { is_hidden: true, ..self }
    }

    /// Sets the help section that begins here (if `heading` is not empty), the name and the help text.
    pub(crate) const fn described(
        self,
        heading: &'static str,
        field: &'static str,
        help: &'static str,
    ) -> Self {
        let help = if self.missing_feature.is_some() { "" } else { help.trim_ascii_start() };
        Spec { field: unraw(field), heading, help, ..self }
    }

    /// Whether the subcommand `mode` has this option.
    pub(super) fn is_in(&self, mode: Mode) -> bool {
        self.only.is_none_or(|only| only == mode)
    }

    /// Returns the name on the command line, without the leading dashes.
    pub(crate) fn name(&self) -> String {
        self.field.replace('_', "-")
    }

    /// Whether the value is a path. The placeholder in the help, or the name of an operand, tells that.
    pub(super) fn is_path(&self) -> bool {
        matches!(self.value.unwrap_or(self.field), "path" | "dir" | "file")
    }

    /// Normalizes a value: expands `~` in a path, and gives one of the `choices` its canonical spelling.
    pub(super) fn normalize(&self, value: &str) -> Result<String, String> {
        if self.is_path() {
            return path(value);
        }
        let word = spelling::keyword(value);
        let is_choice = !word.is_empty() && self.choices.split(' ').any(|choice| choice == word);
        Ok(if is_choice { word } else { value.into() })
    }

    /// Whether `arg` is the long or the short name of this option.
    pub(super) fn matches(&self, arg: &str) -> bool {
        match arg.as_bytes() {
            _ if self.is_operand => false,
            [b'-', letter] => self.short == Some(char::from(*letter)),
            _ => arg.strip_prefix("--") == Some(&self.name()),
        }
    }
}

/// A type that can store the values of an option or operand.
pub(super) trait Field {
    /// Stores one occurrence of the option.
    fn add(&mut self, value: &str);

    /// Returns one value for each occurrence. The values of a switch are empty.
    fn values(&self) -> Vec<String>;

    /// Applies the values of a source that takes precedence, such as the command line over a file.
    fn merge(&mut self, later: Vec<String>) {
        for value in &later {
            self.add(value);
        }
    }
}

/// How often an argument of this type may be given. This is separate from [`Field`], because a trait object
/// cannot have an associated constant.
pub(super) trait Occurrences {
    const TIMES: Times = Times::Many;
}

impl Occurrences for bool {}

impl Occurrences for u8 {}

impl Occurrences for Vec<String> {}

impl Occurrences for Option<String> {
    const TIMES: Times = Times::Optional;
}

impl Occurrences for String {
    const TIMES: Times = Times::Once;
}

impl Field for String {
    fn add(&mut self, value: &str) {
        *self = value.into();
    }

    fn values(&self) -> Vec<String> {
        vec![self.clone()]
    }
}

impl Field for Vec<String> {
    fn add(&mut self, value: &str) {
        self.push(value.into());
    }

    fn values(&self) -> Vec<String> {
        self.clone()
    }
}

impl Field for Option<String> {
    fn add(&mut self, value: &str) {
        *self = Some(value.into());
    }

    fn values(&self) -> Vec<String> {
        self.as_slice().to_vec()
    }
}

impl Field for bool {
    fn add(&mut self, _: &str) {
        *self = true;
    }

    fn values(&self) -> Vec<String> {
        u8::from(*self).values()
    }
}

/// How often a switch was given.
impl Field for u8 {
    fn add(&mut self, _: &str) {
        *self = self.saturating_add(1);
    }

    fn values(&self) -> Vec<String> {
        vec![String::new(); usize::from(*self)]
    }

    fn merge(&mut self, later: Vec<String>) {
        *self = (*self).max(later.len() as u8);
    }
}
