//! What a subcommand takes.

use super::{
    parser::{NO_OPTIONS, Parser},
    spec::{Field, Mode, Spec},
};
use crate::base::features::Feature;

/// A subcommand, or the program itself.
#[derive(Clone, Copy)]
pub(crate) struct Grammar {
    pub(crate) name: &'static str,
    /// What it does, in sentences.
    pub(crate) about: &'static str,
    pub(crate) group: Group,
    /// Its options and operands.
    pub(crate) specs: &'static [Spec],
    /// Options that it has in common with others. They may also stand before its name, if the command there has them.
    pub(crate) shared: &'static [Spec],
    /// It knows at least these options, and may know those of related subcommands, too.
    pub(crate) parser: Parser,
    /// Its subcommands, one of which has to follow.
    pub(crate) commands: fn() -> Vec<Grammar>,
    /// Which rows of a table that two subcommands share are its own.
    pub(crate) mode: Mode,
    /// `help` asks for the help. Otherwise it is a word like any other, such as a message.
    pub(crate) has_help_word: bool,
    /// The noun of the feature that this build lacks for it.
    pub(crate) missing: Option<&'static str>,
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

/// The arguments that were given, each with its place among the rows. The value of a switch is empty.
pub(crate) type Values = Vec<(usize, String)>;

/// A command line that is right by its grammar.
#[derive(Default)]
pub(crate) struct Given {
    /// The names of the subcommand and of those above it, from the top down.
    pub(crate) path: Vec<&'static str>,
    /// By [`Grammar::specs`].
    pub(crate) own: Values,
    /// By [`Grammar::shared`].
    pub(crate) shared: Values,
    /// The value of `--state-dir`, which every command takes.
    pub(crate) state_dir: Option<String>,
}

/// A subcommand that takes nothing, in [`Group::Node`].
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
        missing: None,
    }
}

impl Grammar {
    pub(crate) const fn in_group(self, group: Group) -> Self {
        Grammar { group, ..self }
    }

    pub(crate) const fn with_help_word(self) -> Self {
        Grammar { has_help_word: true, ..self }
    }

    /// A build without the feature has no help for the subcommand, and refuses it.
    pub(crate) const fn needs(self, feature: Feature) -> Self {
        if feature.is_built { self } else { Grammar { missing: Some(feature.noun), ..self } }
    }

    pub(crate) const fn described(self, about: &'static str, specs: &'static [Spec], parser: Parser) -> Self {
        match self.missing {
            None => Grammar { about: about.trim_ascii_start(), specs, parser, ..self },
            Some(_) => Grammar { about: "Not in this build.", ..self },
        }
    }

    pub(super) fn options(&self) -> impl Iterator<Item = &'static Spec> {
        self.specs.iter().chain(self.shared).filter(|spec| !spec.is_operand && spec.is_in(self.mode))
    }

    /// The operands are the last rows.
    pub(super) fn operands(&self) -> &'static [Spec] {
        &self.specs[self.specs.iter().position(|spec| spec.is_operand).unwrap_or(self.specs.len())..]
    }

    pub(super) fn command(&self, name: &str) -> Option<Grammar> {
        (self.commands)().into_iter().find(|command| command.name == name)
    }
}

/// Puts the values into the fields of a struct, which are in the order of its rows.
pub(super) fn fill(fields: &mut [&mut dyn Field], values: &Values) {
    for (at, value) in values {
        fields[*at].add(value);
    }
}

/// Declares a struct of arguments with its `GRAMMAR`. A row is the help, a field and its [`Spec`]; operands come last.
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

/// The word of a list that a mistyped one resembles most, with the same dashes.
pub(super) fn meant(word: &str, words: &[&str]) -> Option<String> {
    let name = word.trim_start_matches('-').replace('-', "_");
    let dashes = &word[..word.len() - word.trim_start_matches('-').len()];
    let distance = |other: &&&str| changes(&name, other);
    let best = words
        .iter()
        .min_by_key(distance)
        .filter(|best| changes(&name, best) <= name.len().div_ceil(2).min(3))?;
    Some(format!("{dashes}{}", best.replace('_', "-")))
}

/// How many letters have to be added, removed or replaced.
fn changes(from: &str, to: &str) -> usize {
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for (line, a) in from.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], line + 1);
        for (at, b) in to.bytes().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
    }
    row[to.len()]
}
