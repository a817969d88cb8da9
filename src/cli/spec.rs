//! What a row of the table of options can say.

use crate::features::Feature;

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

/// A row of the table.
pub(super) struct Spec {
    /// The name, with `_` for `-`.
    pub(super) field: &'static str,
    /// The section of the help that begins here; empty if none does.
    pub(super) heading: &'static str,
    pub(super) help: &'static str,
    /// The name of the value. A switch has none.
    pub(super) value: Option<&'static str>,
    pub(super) short: Option<char>,
    pub(super) is_hidden: bool,
    only: Option<Mode>,
    pub(super) needs: Needs,
    /// The noun of the feature that this build lacks for it.
    pub(super) missing: Option<&'static str>,
}

/// An option without a value.
pub(super) const fn switch() -> Spec {
    Spec {
        field: "",
        heading: "",
        help: "",
        value: None,
        short: None,
        is_hidden: false,
        only: None,
        needs: Needs::Start,
        missing: None,
    }
}

/// An option with a value, which the help calls `name`.
pub(super) const fn value(name: &'static str) -> Spec {
    Spec { value: Some(name), ..switch() }
}

impl Spec {
    pub(super) const fn short(self, letter: char) -> Self {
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

    /// The man page lists the option, and `--help` does not.
    pub(super) const fn hidden(self) -> Self {
        Spec { is_hidden: true, ..self }
    }

    pub(super) const fn described(
        self,
        heading: &'static str,
        field: &'static str,
        help: &'static str,
    ) -> Self {
        let help = if self.missing.is_some() { "" } else { help.trim_ascii_start() };
        Spec { field, heading, help, ..self }
    }

    pub(super) fn is_in(&self, mode: Mode) -> bool {
        self.only.is_none_or(|only| only == mode)
    }

    /// The name on the command line, without the dashes.
    pub(super) fn name(&self) -> String {
        self.field.replace('_', "-")
    }

    pub(super) fn matches(&self, arg: &str) -> bool {
        match arg.as_bytes() {
            [b'-', letter] => self.short == Some(char::from(*letter)),
            _ => arg.strip_prefix("--") == Some(&self.name()),
        }
    }
}

/// A type that an option can have.
pub(super) trait Field {
    /// Takes one occurrence of the option. Returns whether it may occur that often.
    fn add(&mut self, value: &str) -> bool;

    /// One for each occurrence. Those of a switch are empty.
    fn values(&self) -> Vec<String>;

    /// Takes the values of a source that has precedence.
    fn merge(&mut self, later: Vec<String>) {
        for value in &later {
            self.add(value);
        }
    }

    fn is_list(&self) -> bool {
        false
    }
}

impl Field for Vec<String> {
    fn add(&mut self, value: &str) -> bool {
        self.push(value.into());
        true
    }

    fn values(&self) -> Vec<String> {
        self.clone()
    }

    fn is_list(&self) -> bool {
        true
    }
}

impl Field for Option<String> {
    fn add(&mut self, value: &str) -> bool {
        self.replace(value.into()).is_none()
    }

    fn values(&self) -> Vec<String> {
        self.as_slice().to_vec()
    }
}

impl Field for bool {
    fn add(&mut self, _: &str) -> bool {
        *self = true;
        true
    }

    fn values(&self) -> Vec<String> {
        u8::from(*self).values()
    }
}

/// How often a switch was given.
impl Field for u8 {
    fn add(&mut self, _: &str) -> bool {
        *self = self.saturating_add(1);
        true
    }

    fn values(&self) -> Vec<String> {
        vec![String::new(); usize::from(*self)]
    }

    fn merge(&mut self, later: Vec<String>) {
        *self = (*self).max(later.len() as u8);
    }
}

/// Declares `NodeOptions` and `TABLE`. A row is the help, a field and its [`Spec`]; `["Heading"]` begins a section.
macro_rules! options {
    ($($([$heading:literal])? $(#[doc = $help:literal])+ $field:ident: $type:ty = $spec:expr;)*) => {
        /// The options of a node, as they were given.
        #[derive(Debug, Default)]
        pub(crate) struct NodeOptions {
            pub(crate) mode: Mode,
            $($(#[doc = $help])+ pub(crate) $field: $type,)*
        }

        const ROWS: usize = [$(stringify!($field)),*].len();

        pub(super) static TABLE: [Spec; ROWS] =
            [$($spec.described(concat!($($heading)?), stringify!($field), concat!($($help),+))),*];

        impl NodeOptions {
            /// In the order of the table.
            pub(super) fn fields(&self) -> [&dyn Field; ROWS] {
                [$(&self.$field),*]
            }

            pub(super) fn fields_mut(&mut self) -> [&mut dyn Field; ROWS] {
                [$(&mut self.$field),*]
            }
        }
    };
}

pub(super) use options;
