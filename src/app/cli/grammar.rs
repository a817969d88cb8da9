//! What a subcommand takes, and the check of what argh has parsed against that.

use argh::EarlyExit;

use super::{
    Exit, help,
    parser::{NO_OPTIONS, Parser},
    spec::{Field, Mode, Spec, Times},
};
use crate::base::{
    features::{self, Feature},
    limits,
    model::spelling::shortened,
};

/// What argh gets in place of `-` for standard input, which it would take for an option. No command line has a NUL.
const DASH: &str = "\0-";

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
}

/// A subcommand that takes nothing.
pub(crate) const fn subcommand(name: &'static str) -> Grammar {
    Grammar {
        name,
        about: "",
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

    fn command(&self, name: &str) -> Option<Grammar> {
        (self.commands)().into_iter().find(|command| command.name == name)
    }

    /// Parses the words that follow the name. The program's own grammar has an empty one.
    pub(crate) fn parse(self, words: &[&str]) -> Result<Given, Exit> {
        let mut line = CommandLine::new(self);
        let why = match line.read(words).and_then(|()| line.check_complete().map_err(Stop::Wrong)) {
            Ok(()) => return Ok(line.into_given()),
            Err(Stop::Help) => return Err(Exit::Help(help::text(&line.name(), &line.grammar))),
            Err(Stop::NoValue(_, why) | Stop::Wrong(why)) => why,
        };
        Err(Exit::Usage(format!("{why}; see '{} --help'", line.name())))
    }
}

/// Why a command line is not accepted.
pub(super) enum Stop {
    Help,
    /// It ends with this option, which needs a value.
    NoValue(&'static Spec, String),
    Wrong(String),
}

/// A command line, which may be incomplete.
pub(super) struct CommandLine {
    /// The last subcommand so far.
    pub(super) grammar: Grammar,
    given: Given,
    /// The number of operands that are complete.
    operands: usize,
}

impl CommandLine {
    pub(super) fn new(grammar: Grammar) -> Self {
        let mut given = Given::default();
        given.path.extend(Some(grammar.name).filter(|name| !name.is_empty()));
        CommandLine { grammar, given, operands: 0 }
    }

    /// The operand that comes next.
    pub(super) fn operand(&self) -> Option<&'static Spec> {
        self.grammar.operands().get(self.operands)
    }

    /// Has argh parse the words, once for each level of subcommands.
    pub(super) fn read(&mut self, words: &[&str]) -> Result<(), Stop> {
        let masked: Vec<&str> = words.iter().map(|word| if *word == "-" { DASH } else { word }).collect();
        let parsed = (self.grammar.parser)(&masked).map_err(|exit| self.explain(exit, words))?;
        for (field, values) in &parsed.options {
            values
                .iter()
                .try_for_each(|value| self.add_option(field, unmasked(value)))
                .map_err(Stop::Wrong)?;
        }
        let operands: Vec<&str> = parsed.operands.iter().map(|word| unmasked(word)).collect();
        for (at, &word) in operands.iter().enumerate() {
            if word == "help" && self.grammar.has_help_word {
                return Err(self.help(&operands));
            }
            if let Some(command) = self.grammar.command(word) {
                return self.enter(command).and_then(|()| self.read(&operands[at + 1..]));
            }
            let fits = |operand: &&Spec| word != "-" || operand.field == "file" || words.contains(&"--");
            let operand = self.operand().filter(fits).ok_or_else(|| Stop::Wrong(self.unknown(word)))?;
            let row = self.grammar.specs.len() - self.grammar.operands().len() + self.operands;
            self.given.own.push((row, word.into()));
            self.operands += usize::from(operand.times != Times::Many);
        }
        Ok(())
    }

    fn enter(&mut self, command: Grammar) -> Result<(), Stop> {
        self.grammar = command;
        self.given.path.push(command.name);
        self.given.own.clear();
        command
            .missing
            .map_or(Ok(()), |noun| Err(Stop::Wrong(format!("this warren was built without {noun}"))))
    }

    /// The help is that of the subcommand that the words name, as in `warren help ctl send`.
    fn help(&mut self, words: &[&str]) -> Stop {
        let mut names = words.iter().skip_while(|word| !matches!(**word, "-h" | "--help" | "help"));
        let entered =
            names.try_for_each(|name| self.grammar.command(name).map_or(Ok(()), |next| self.enter(next)));
        entered.err().unwrap_or(Stop::Help)
    }

    /// Adds hints to an error of argh, which tells its errors apart only by their text.
    fn explain(&mut self, exit: EarlyExit, words: &[&str]) -> Stop {
        let why = exit.output.strip_suffix('\n').unwrap_or(&exit.output);
        if exit.status.is_ok() || why.starts_with("Trailing arguments") {
            return self.help(words);
        }
        let word = why.strip_prefix("Unrecognized argument: ").or(why.split('\'').nth(1)).unwrap_or(why);
        let Some(option) = self.grammar.options().find(|option| option.matches(word)) else {
            return Stop::Wrong(self.unknown(word));
        };
        if why.starts_with("No value") {
            return Stop::NoValue(option, why.trim_end_matches('.').into());
        }
        let oversized = words.iter().filter(|word| word.len() > limits::OPTION_BYTES);
        Stop::Wrong(oversized.fold(why.replace(DASH, "-"), |why, word| why.replace(word, &shortened(word))))
    }

    fn add_option(&mut self, field: &str, value: &str) -> Result<(), String> {
        let (Grammar { specs, shared, mode, .. }, option) =
            (self.grammar, format!("--{}", field.replace('_', "-")));
        let row = |specs: &[Spec]| specs.iter().position(|spec| spec.is_in(mode) && spec.matches(&option));
        let (spec, at, values) = match (row(specs), row(shared)) {
            (Some(at), _) => (&specs[at], at, &mut self.given.own),
            (_, Some(at)) => (&shared[at], at, &mut self.given.shared),
            _ => return Err(self.unknown(&option)),
        };
        if value.len() > limits::OPTION_BYTES && spec.value != Some("text") {
            let (start, bytes, most) = (shortened(value), value.len(), limits::OPTION_BYTES);
            return Err(format!("{option} '{start}' has {bytes} bytes; at most {most} fit in an option"));
        }
        // argh sees one level at a time, and lets an option repeat if any command of its parser does.
        if spec.times != Times::Many && values.iter().any(|(other, _)| *other == at) {
            return Err(format!(
                "Error parsing option '{option}' with value '{value}': duplicate values provided"
            ));
        }
        values.push((at, value.into()));
        Ok(())
    }

    fn check_complete(&self) -> Result<(), String> {
        if let Some(operand) = self.operand().filter(|operand| operand.times == Times::Once) {
            return Err(format!("<{}> is missing: {}", operand.field, operand.help));
        }
        let names: Vec<&str> = (self.grammar.commands)().iter().map(|command| command.name).collect();
        if names.is_empty() { Ok(()) } else { Err(format!("a subcommand is missing: {}", names.join(", "))) }
    }

    fn into_given(self) -> Given {
        let CommandLine { grammar, mut given, .. } = self;
        for (values, specs) in [(&mut given.own, grammar.specs), (&mut given.shared, grammar.shared)] {
            for (at, value) in values {
                if let Some(spec) = specs.get(*at) {
                    *value = spec.read(value);
                }
            }
        }
        given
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

fn unmasked(word: &str) -> &str {
    if word == DASH { "-" } else { word }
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
