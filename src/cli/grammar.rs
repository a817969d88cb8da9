//! What a subcommand takes, and the one parser of all of them.

use super::{
    Exit, help,
    spec::{Field, Mode, Spec, Times},
};
use crate::{
    features::{self, Feature},
    limits,
    model::spelling::shortened,
};

/// A subcommand, or the program itself.
#[derive(Clone, Copy)]
pub(crate) struct Grammar {
    pub(crate) name: &'static str,
    /// What it does, in sentences.
    pub(crate) about: &'static str,
    /// Its options and operands.
    pub(crate) specs: &'static [Spec],
    /// Options that it has in common with others. They may also stand before its name, if the command there has them.
    pub(crate) shared: &'static [Spec],
    /// Its subcommands, one of which has to follow.
    pub(crate) commands: fn() -> Vec<Grammar>,
    /// Which rows of a table that two subcommands share are its own.
    pub(crate) mode: Mode,
    /// `help` asks for the help. Otherwise it is a word like any other, such as a message.
    pub(crate) has_help_word: bool,
    /// The noun of the feature that this build lacks for it.
    pub(crate) missing: Option<&'static str>,
}

/// The arguments that were given, in their order, each with its place among the rows. The value of a switch is empty.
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
}

/// A subcommand that takes nothing.
pub(crate) const fn subcommand(name: &'static str) -> Grammar {
    Grammar {
        name,
        about: "",
        specs: &[],
        shared: &[],
        commands: Vec::new,
        mode: Mode::Run,
        has_help_word: false,
        missing: None,
    }
}

impl Grammar {
    pub(crate) const fn with_help_word(self) -> Self {
        Grammar { has_help_word: true, ..self }
    }

    /// A build without the feature has no help for the subcommand, and refuses it.
    pub(crate) const fn needs(self, feature: Feature) -> Self {
        if feature.is_built { self } else { Grammar { missing: Some(feature.noun), ..self } }
    }

    pub(crate) const fn described(self, about: &'static str, specs: &'static [Spec]) -> Self {
        match self.missing {
            None => Grammar { about: about.trim_ascii_start(), specs, ..self },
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

    /// Parses the words that follow the name. The program's own grammar has an empty one.
    pub(crate) fn parse(self, words: &[&str]) -> Result<Given, Exit> {
        let mut walk = Walk::new(self);
        match words.iter().try_for_each(|word| walk.step(word)).and_then(|()| walk.end()) {
            _ if walk.wants_help && walk.grammar.missing.is_none() => {
                Err(Exit::Help(help::text(&walk.name(), &walk.grammar)))
            }
            Ok(()) => {
                let (Given { own, shared, .. }, grammar) = (&mut walk.given, walk.grammar);
                for (values, specs) in [(own, grammar.specs), (shared, grammar.shared)] {
                    for (at, value) in values {
                        if let Some(spec) = specs.get(*at) {
                            *value = spec.read(value);
                        }
                    }
                }
                Ok(walk.given)
            }
            Err(why) => Err(Exit::Usage(format!("{why}; see '{} --help'", walk.name()))),
        }
    }
}

/// How far a command line is read.
pub(super) struct Walk {
    /// The last subcommand so far.
    pub(super) grammar: Grammar,
    given: Given,
    /// The option whose value comes next: its place among own and shared rows together, and how it was written.
    option: Option<(usize, String)>,
    /// The number of operands that are complete.
    operands: usize,
    /// Words that begin with a dash are operands from here on.
    have_options_ended: bool,
    wants_help: bool,
}

impl Walk {
    pub(super) fn new(grammar: Grammar) -> Self {
        let mut given = Given::default();
        given.path.extend(Some(grammar.name).filter(|name| !name.is_empty()));
        Walk { grammar, given, option: None, operands: 0, have_options_ended: false, wants_help: false }
    }

    /// The option whose value comes next.
    pub(super) fn awaited(&self) -> Option<&'static Spec> {
        self.rows().nth(self.option.as_ref()?.0)
    }

    /// The operand that comes next.
    pub(super) fn operand(&self) -> Option<&'static Spec> {
        self.grammar.operands().get(self.operands)
    }

    pub(super) fn step(&mut self, word: &str) -> Result<(), String> {
        let is_oversized = word.len() > limits::OPTION_BYTES
            && self.awaited().is_some_and(|spec| spec.value != Some("text"));
        if let Some((at, option)) = self.option.take() {
            if is_oversized {
                let (start, most) = (shortened(word), limits::OPTION_BYTES);
                return Err(format!(
                    "{option} '{start}' has {} bytes; at most {most} fit in an option",
                    word.len()
                ));
            }
            return match self.add(at, word) {
                true => Ok(()),
                false => Err(format!(
                    "Error parsing option '{option}' with value '{word}': duplicate values provided"
                )),
            };
        }
        let is_input = word == "-" && self.operand().is_some_and(|operand| operand.field == "file");
        let (grammar, is_option) =
            (self.grammar, !self.have_options_ended && word.starts_with('-') && !is_input);
        match word {
            "-h" | "--help" if is_option => self.wants_help = true,
            "help" if grammar.has_help_word && !self.have_options_ended => self.wants_help = true,
            "--" if is_option => self.have_options_ended = true,
            _ if is_option => {
                let found =
                    self.rows().enumerate().find(|(_, spec)| spec.is_in(grammar.mode) && spec.matches(word));
                match found.ok_or_else(|| self.unknown(word))? {
                    (at, Spec { value: Some(_), .. }) => self.option = Some((at, word.into())),
                    (at, _) => _ = self.add(at, ""),
                }
            }
            _ => return self.on_word(word),
        }
        Ok(())
    }

    /// Takes an operand, or the name of a subcommand.
    fn on_word(&mut self, word: &str) -> Result<(), String> {
        if let Some(operand) = self.operand() {
            self.add(self.grammar.specs.len() - self.grammar.operands().len() + self.operands, word);
            self.operands += usize::from(operand.times != Times::Many);
            self.have_options_ended |= operand.is_greedy;
            return Ok(());
        }
        let command = (self.grammar.commands)().into_iter().find(|command| command.name == word);
        self.grammar = command.ok_or_else(|| self.unknown(word))?;
        self.given.path.push(self.grammar.name);
        self.given.own.clear();
        self.have_options_ended = false;
        self.grammar.missing.map_or(Ok(()), |noun| Err(format!("this warren was built without {noun}")))
    }

    /// Returns whether the argument may occur that often.
    fn add(&mut self, at: usize, value: &str) -> bool {
        let repeats = self.rows().nth(at).is_some_and(|spec| spec.times == Times::Many);
        let (values, at) = match at.checked_sub(self.grammar.specs.len()) {
            Some(at) => (&mut self.given.shared, at),
            None => (&mut self.given.own, at),
        };
        let is_allowed = repeats || values.iter().all(|(other, _)| *other != at);
        values.push((at, value.into()));
        is_allowed
    }

    fn end(&self) -> Result<(), String> {
        if let Some((_, option)) = &self.option {
            return Err(format!("No value provided for option '{option}'"));
        }
        if let Some(operand) = self.operand().filter(|operand| operand.times == Times::Once) {
            return Err(format!("<{}> is missing: {}", operand.field, operand.help));
        }
        let names: Vec<&str> = (self.grammar.commands)().iter().map(|command| command.name).collect();
        if names.is_empty() { Ok(()) } else { Err(format!("a subcommand is missing: {}", names.join(", "))) }
    }

    fn rows(&self) -> impl Iterator<Item = &'static Spec> + use<> {
        self.grammar.specs.iter().chain(self.grammar.shared)
    }

    /// As `warren ctl send`.
    fn name(&self) -> String {
        self.given.path.iter().fold("warren".into(), |name, word| name + " " + word)
    }

    fn unknown(&self, word: &str) -> String {
        let (word, mut known) = (&shortened(word), Vec::new());
        match word.starts_with('-') {
            true => self.grammar.options().for_each(|option| known.push(option.field)),
            false => (self.grammar.commands)().iter().for_each(|command| known.push(command.name)),
        }
        let is_number = word.as_bytes().get(1).is_some_and(u8::is_ascii_digit) && self.operand().is_some();
        let hint = match self.misplaced(word).or_else(|| meant(word, &known)) {
            _ if features::CONTROL.is_built && is_number => {
                "; put -- before a text that begins with a dash".into()
            }
            Some(meant) => format!("; did you mean '{meant}'?"),
            None => String::new(),
        };
        format!("Unrecognized argument: {word}{hint}")
    }

    /// A word that lacks only the subcommand before it, with that: `ctl rooms`, `run --room`.
    fn misplaced(&self, word: &str) -> Option<String> {
        if !features::CONTROL.is_built {
            return None;
        }
        let takes = |command: &Grammar| {
            command.options().any(|option| option.matches(word))
                || (command.commands)().iter().any(|inner| inner.name == word)
        };
        let command = (self.grammar.commands)().into_iter().find(takes)?;
        Some(format!("{} {word}", command.name))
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
        $($(#[doc = $help:literal])+ $field:ident: $type:ty = $spec:expr;)*
    ) => {
        $(#[doc = $about])+
        #[derive(Default)]
        pub(crate) struct $name {
            $($(#[doc = $help])+ pub(crate) $field: $type,)*
        }

        impl $name {
            pub(crate) const GRAMMAR: super::grammar::Grammar = $grammar.described(
                concat!($($about),+),
                &[$($spec.of::<$type>().described("", stringify!($field), concat!($($help),+))),*],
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
fn meant(word: &str, words: &[&str]) -> Option<String> {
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
