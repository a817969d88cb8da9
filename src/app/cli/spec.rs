//! What a row of a table of options and operands can say.

use super::path::path;
use crate::base::{features::Feature, model::spelling};

/// The subcommand that runs a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// `warren run`: a node that takes part in rooms.
    #[default]
    Run,
    /// `warren relay`: a node that helps others connect.
    Relay,
}

/// What it takes for an option to have an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// A start of the node.
    Start,
    /// Nothing more: a running node applies it on a reload.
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
    /// The section of the help that begins here; empty if none does.
    pub(super) heading: &'static str,
    pub(super) help: &'static str,
    /// The name of the value. A switch has none.
    pub(super) value: Option<&'static str>,
    pub(super) short: Option<char>,
    pub(super) is_hidden: bool,
    pub(super) is_everyday: bool,
    only: Option<Mode>,
    pub(super) needs: Needs,
    /// The noun of the feature that this build lacks for it.
    pub(super) missing: Option<&'static str>,
    /// The words that a shell proposes as its value, with spaces between them.
    pub(super) choices: &'static str,
    /// The field of a command in JSON that it fills; empty if it is for the client alone.
    pub(crate) key: &'static str,
    pub(crate) times: Times,
    /// It is known by its place, and has no name on the command line.
    pub(crate) is_operand: bool,
    /// Its field in JSON is a number.
    pub(crate) is_number: bool,
    /// The option can also be typed behind a slash command.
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
        missing: None,
        choices: "",
        key: "",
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

/// A word that has to be given.
pub(crate) const fn operand() -> Spec {
    Spec { is_operand: true, times: Times::Once, ..switch() }
}

/// The name of a field that is a keyword, as `r#as`.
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

    /// It may be given as often as a field of this type holds it.
    pub(super) const fn of<T: Counted>(self) -> Self {
        self.times(T::TIMES)
    }

    /// All words behind it are operands, too. It is `parser!` that acts on this mark in a row.
    pub(super) const fn greedy(self) -> Self {
        self
    }

    pub(super) const fn one_of(self, choices: &'static str) -> Self {
        Spec { choices, ..self }
    }

    /// Its value is this field of the command, as a string.
    pub(crate) const fn fills(self, key: &'static str) -> Self {
        Spec { key, ..self }
    }

    /// The same as a number.
    pub(crate) const fn counts(self, key: &'static str) -> Self {
        Spec { key, is_number: true, ..self }
    }

    /// A chat takes this option, too. A command has at most one such option.
    pub(crate) const fn in_chat(self) -> Self {
        Spec { is_in_chat: true, ..self }
    }

    pub(crate) const fn short(self, letter: char) -> Self {
        Spec { short: Some(letter), ..self }
    }

    /// The other subcommand does not have the option.
    pub(super) const fn only(self, mode: Mode) -> Self {
        Spec { only: Some(mode), ..self }
    }

    /// A running node applies the option when it reads its configuration again.
    pub(super) const fn reloads(self) -> Self {
        Spec { needs: Needs::Reload, ..self }
    }

    /// A build without the feature has no help for the option, and refuses it unless its value is `off`.
    pub(super) const fn needs(self, feature: Feature) -> Self {
        if feature.is_built { self } else { Spec { missing: Some(feature.noun), ..self.hidden() } }
    }

    /// `--help` lists the option even where it leaves others to `--help-all`.
    pub(super) const fn everyday(self) -> Self {
        Spec { is_everyday: true, ..self }
    }

    /// The man page lists the option, and the help does not.
    pub(super) const fn hidden(self) -> Self {
        Spec { is_hidden: true, ..self }
    }

    pub(crate) const fn described(
        self,
        heading: &'static str,
        field: &'static str,
        help: &'static str,
    ) -> Self {
        let help = if self.missing.is_some() { "" } else { help.trim_ascii_start() };
        Spec { field: unraw(field), heading, help, ..self }
    }

    pub(super) fn is_in(&self, mode: Mode) -> bool {
        self.only.is_none_or(|only| only == mode)
    }

    /// The name on the command line, without the dashes.
    pub(super) fn name(&self) -> String {
        self.field.replace('_', "-")
    }

    /// What a value stands for, if it is a path or one of a few words.
    pub(super) fn read(&self, value: &str) -> String {
        if matches!(self.value.unwrap_or(self.field), "path" | "dir" | "file") {
            return path(value);
        }
        let word = spelling::keyword(value);
        if !word.is_empty() && self.choices.split(' ').any(|choice| choice == word) {
            word
        } else {
            value.into()
        }
    }

    pub(super) fn matches(&self, arg: &str) -> bool {
        match arg.as_bytes() {
            _ if self.is_operand => false,
            [b'-', letter] => self.short == Some(char::from(*letter)),
            _ => arg.strip_prefix("--") == Some(&self.name()),
        }
    }
}

/// A type that an option can have.
pub(super) trait Field {
    /// Takes one occurrence of the option.
    fn add(&mut self, value: &str);

    /// One for each occurrence. Those of a switch are empty.
    fn values(&self) -> Vec<String>;

    /// Takes the values of a source that has precedence.
    fn merge(&mut self, later: Vec<String>) {
        for value in &later {
            self.add(value);
        }
    }
}

/// Apart from [`Field`], which is used as a trait object.
pub(super) trait Counted {
    const TIMES: Times = Times::Many;
}

impl Counted for bool {}

impl Counted for u8 {}

impl Counted for Vec<String> {}

impl Counted for Option<String> {
    const TIMES: Times = Times::Optional;
}

impl Counted for String {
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
