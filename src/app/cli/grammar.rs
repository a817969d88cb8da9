//! Describes the options, operands and nested subcommands that a subcommand accepts.
//!
//! `reader.rs` parses a command line by a [`Grammar`], and `help.rs` and `completions.rs` describe it to the
//! user. The macro `arguments!` declares a grammar together with the struct that holds the parsed values.

use warren_model::{features::Feature, spelling::edit_distance};

use super::{
    parser::{NO_OPTIONS, Parser},
    spec::{Field, Mode, Spec},
};

/// The syntax of a subcommand, or of the program itself, whose `name` is empty.
#[derive(Clone, Copy)]
pub(crate) struct Grammar {
    pub(crate) name: &'static str,
    /// The description in the help, in whole sentences.
    pub(crate) about: &'static str,
    pub(crate) group: Group,
    /// The subcommand's own options, followed by its operands.
    pub(crate) specs: &'static [Spec],
    /// Options shared with other subcommands. They may also precede the subcommand's name, if the parent
    /// command has them too.
    pub(crate) shared: &'static [Spec],
    /// Splits the words into options and operands. It may also accept the options of related subcommands.
    pub(crate) parser: Parser,
    /// Returns the nested subcommands. If there are any, the command line must name one.
    pub(crate) commands: fn() -> Vec<Grammar>,
    /// Selects the rows that apply from the table that `run` and `relay` share.
    pub(crate) mode: Mode,
    /// Whether the word `help` asks for the help. Otherwise it is an ordinary operand, such as a message.
    pub(crate) has_help_word: bool,
    /// The name of the feature that the subcommand needs, if this build lacks that feature.
    pub(crate) missing_feature: Option<&'static str>,
}

/// The heading under which the help lists a subcommand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Group {
    Rooms,
    Messages,
    Machines,
    Scripts,
    Node,
}

/// The given arguments, each as the index of its [`Spec`] and its value. The value of a switch is empty.
pub(crate) type Values = Vec<(usize, String)>;

/// A command line that matches its grammar.
#[derive(Default)]
pub(crate) struct Given {
    /// The names of the nested subcommands, outermost first, such as `["ctl", "send"]`.
    pub(crate) path: Vec<&'static str>,
    /// The arguments whose indices refer to [`Grammar::specs`].
    pub(crate) own: Values,
    /// The arguments whose indices refer to [`Grammar::shared`].
    pub(crate) shared: Values,
    /// The value of `--state-dir`, whichever of the two lists has it.
    pub(crate) state_dir: Option<String>,
}

/// Returns the grammar of a subcommand without arguments, in [`Group::Node`].
pub(crate) const fn subcommand(name: &'static str) -> Grammar {
    Grammar {
        name,
        about: "",
        group: Group::Node,
        specs: &[],
        shared: &[],
        parser: NO_OPTIONS,
        commands: Vec::new,
        mode: Mode::Run,
        has_help_word: false,
        missing_feature: None,
    }
}

impl Grammar {
    pub(crate) const fn in_group(self, group: Group) -> Self {
        Grammar { group, ..self }
    }

    pub(crate) const fn with_help_word(self) -> Self {
        Grammar { has_help_word: true, ..self }
    }

    /// Makes the subcommand depend on a feature. A build without the feature rejects the subcommand.
    pub(crate) const fn needs(self, feature: Feature) -> Self {
        if feature.is_built { self } else { Grammar { missing_feature: Some(feature.noun), ..self } }
    }

    /// Sets the description, the arguments and the parser. They are dropped if this build lacks the
    /// subcommand, so [`Self::needs`] must be called first.
    pub(crate) const fn described(self, about: &'static str, specs: &'static [Spec], parser: Parser) -> Self {
        match self.missing_feature {
            None => Grammar { about: about.trim_ascii_start(), specs, parser, ..self },
            Some(_) => Grammar { about: "Not in this build.", ..self },
        }
    }

    pub(super) fn options(&self) -> impl Iterator<Item = &'static Spec> {
        self.specs.iter().chain(self.shared).filter(|spec| !spec.is_operand && spec.is_in(self.mode))
    }

    /// Returns the operands, which are the last rows of `specs`.
    pub(super) fn operands(&self) -> &'static [Spec] {
        &self.specs[self.specs.iter().position(|spec| spec.is_operand).unwrap_or(self.specs.len())..]
    }

    pub(super) fn command(&self, name: &str) -> Option<Grammar> {
        (self.commands)().into_iter().find(|command| command.name == name)
    }
}

/// Stores parsed values in the fields of a struct. `fields` must be in the order of the struct's rows.
pub(super) fn fill(fields: &mut [&mut dyn Field], values: &Values) {
    for (at, value) in values {
        fields[*at].add(value);
    }
}

/// Declares a struct of arguments with its `GRAMMAR`.
///
/// Each row has a doc comment, which becomes the help, a field and a [`Spec`], as in
/// `nick: Option<String> = value("name");`. Operands come last. `subcommands.rs` has the uses of this macro.
macro_rules! arguments {
    (
        $(#[doc = $about:literal])+ struct $name:ident = $grammar:expr;
        $($(#[doc = $help:literal])+ $field:ident: $type:ident $(<$inner:ident>)? = $($call:ident $with:tt).+;)*
    ) => {
        $(#[doc = $about])+
        #[derive(Default)]
        pub(crate) struct $name {
            $($(#[doc = $help])+ pub(crate) $field: $type $(<$inner>)?,)*
        }

        impl $name {
            pub(crate) const GRAMMAR: super::grammar::Grammar = $grammar.described(
                concat!($($about),+),
                &[$(
                    $($call $with).+.of::<$type $(<$inner>)?>().described("", stringify!($field), concat!($($help),+))
                ),*],
                parser!($($field: $type $(<$inner>)? = $($call $with).+;)*),
            );

            pub(crate) fn new(values: &super::grammar::Values) -> Self {
                let mut arguments = Self::default();
                super::grammar::fill(&mut [$(&mut arguments.$field),*], values);
                arguments
            }
        }
    };
}

pub(super) use arguments;

/// Returns the entry of `words` that is closest to a mistyped `word`, with the leading dashes of `word`.
/// Returns `None` if that takes more than 3 edits, or more than half the name's length, rounded up.
pub(super) fn closest_match(word: &str, words: &[&str]) -> Option<String> {
    let name = word.trim_start_matches('-').replace('-', "_");
    let dashes = &word[..word.len() - word.trim_start_matches('-').len()];
    let distance = |other: &&&str| edit_distance(&name, other);
    let best = words.iter().min_by_key(distance)?;
    let max_edits = name.len().div_ceil(2).min(3);
    if edit_distance(&name, best) > max_edits {
        return None;
    }
    Some(format!("{dashes}{}", best.replace('_', "-")))
}
