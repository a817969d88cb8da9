//! Parses a command line according to a [`Grammar`].
//!
//! The grammar's parser, which is built on the crate argh, splits the words into options and operands. This
//! module descends into subcommands, checks the result against the grammar, and adds hints to the errors.

use argh::EarlyExit;
use warren_base::files::os_text;
use warren_model::{features, spelling::shortened};

use super::{
    Exit,
    grammar::{Given, Grammar, closest_match},
    help,
    spec::{Spec, Times},
};
use crate::app::limits;

impl Grammar {
    /// Parses the words that follow the name of this subcommand, or of the program.
    pub(crate) fn parse(self, words: &[&str]) -> Result<Given, Exit> {
        let mut line = CommandLine::new(self);
        let why = match line.read(words).and_then(|()| line.finish().map_err(Stop::Invalid)) {
            Ok(()) => return Ok(line.given),
            Err(Stop::Help) => {
                return Err(Exit::Help(help::text(
                    &line.name(),
                    &line.grammar,
                    words.contains(&"--help-all"),
                )));
            }
            Err(Stop::NoValue(_, why) | Stop::Invalid(why)) => why,
        };
        Err(Exit::Usage(format!("{why}; see '{} --help'", line.name())))
    }
}

/// The placeholder that argh gets for `-` (standard input), which it would mistake for an option. A real
/// argument cannot contain a NUL.
const DASH_PLACEHOLDER: &str = "\0-";

/// Why parsing a command line has stopped.
pub(super) enum Stop {
    /// The user has asked for the help.
    Help,
    /// The command line ends with this option, which needs a value. The string is the error message.
    NoValue(&'static Spec, String),
    /// The command line is wrong. The string is the error message.
    Invalid(String),
}

/// The state of parsing a command line, which may be incomplete.
pub(super) struct CommandLine {
    /// The grammar of the innermost subcommand so far.
    pub(super) grammar: Grammar,
    /// The subcommands and arguments that were found so far.
    given: Given,
    /// The number of operands that are complete, which is also the index of the one that is expected next.
    complete_operands: usize,
}

impl CommandLine {
    pub(super) fn new(grammar: Grammar) -> Self {
        let mut given = Given::default();
        if !grammar.name.is_empty() {
            given.path.push(grammar.name);
        }
        CommandLine { grammar, given, complete_operands: 0 }
    }

    /// Returns the operand that is expected next.
    pub(super) fn operand(&self) -> Option<&'static Spec> {
        self.grammar.operands().get(self.complete_operands)
    }

    /// Parses the words, and recurses for each nested subcommand.
    pub(super) fn read(&mut self, words: &[&str]) -> Result<(), Stop> {
        let masked: Vec<&str> =
            words.iter().map(|word| if *word == "-" { DASH_PLACEHOLDER } else { word }).collect();
        let parsed = (self.grammar.parser)(&masked).map_err(|exit| self.explain(exit, words))?;
        for (field, values) in &parsed.options {
            for value in values {
                self.add_option(field, unmasked(value)).map_err(Stop::Invalid)?;
            }
        }
        let operands: Vec<&str> = parsed.operands.iter().map(|word| unmasked(word)).collect();
        for (at, &word) in operands.iter().enumerate() {
            if word == "help" && self.grammar.has_help_word {
                return Err(self.help(&operands));
            }
            if let Some(command) = self.grammar.command(word) {
                self.enter(command)?;
                return self.read(&operands[at + 1..]);
            }
            // `-` means standard input, so only a `file` operand takes it, unless the line has a `--`.
            let fits = |operand: &&Spec| word != "-" || operand.field == "file" || words.contains(&"--");
            let operand =
                self.operand().filter(fits).ok_or_else(|| Stop::Invalid(self.unknown_argument(word)))?;
            // A value is recorded with the index of its `Spec`. The operands are the last entries of `specs`.
            let row = self.grammar.specs.len() - self.grammar.operands().len() + self.complete_operands;
            self.given.own.push((row, word.into()));
            if operand.times != Times::Many {
                self.complete_operands += 1;
            }
        }
        Ok(())
    }

    /// Descends into a subcommand. Fails if this build lacks it.
    fn enter(&mut self, command: Grammar) -> Result<(), Stop> {
        self.grammar = command;
        self.given.path.push(command.name);
        self.given.own.clear();
        match command.missing_feature {
            Some(noun) => Err(Stop::Invalid(format!("this warren was built without {noun}"))),
            None => Ok(()),
        }
    }

    /// Descends into the subcommand whose help the words ask for, as in `warren help ctl send`.
    fn help(&mut self, words: &[&str]) -> Stop {
        let names =
            words.iter().skip_while(|word| !matches!(**word, "-h" | "--help" | "--help-all" | "help"));
        for name in names {
            if let Some(command) = self.grammar.command(name)
                && let Err(stop) = self.enter(command)
            {
                return stop;
            }
        }
        Stop::Help
    }

    /// Converts an error of argh, and adds hints. argh's errors can be distinguished only by their text.
    fn explain(&mut self, exit: EarlyExit, words: &[&str]) -> Stop {
        let why = exit.output.strip_suffix('\n').unwrap_or(&exit.output);
        // Both mean a request for help: argh complains of trailing arguments if options follow that request.
        if exit.status.is_ok() || why.starts_with("Trailing arguments") {
            return self.help(words);
        }
        // The offending word follows that prefix. In the other errors, it is the first text in quotes.
        let word = why.strip_prefix("Unrecognized argument: ").or(why.split('\'').nth(1)).unwrap_or(why);
        let Some(option) = self.grammar.options().find(|option| option.matches(word)) else {
            return Stop::Invalid(self.unknown_argument(word));
        };
        if why.starts_with("No value") {
            return Stop::NoValue(option, why.trim_end_matches('.').into());
        }
        let mut message = why.replace(DASH_PLACEHOLDER, "-");
        for word in words.iter().filter(|word| word.len() > limits::OPTION_BYTES) {
            message = message.replace(word, &shortened(word));
        }
        Stop::Invalid(message)
    }

    /// Records one occurrence of the option `field`, after checking that this subcommand accepts it.
    fn add_option(&mut self, field: &str, value: &str) -> Result<(), String> {
        let Grammar { specs, shared, mode, .. } = self.grammar;
        let option = format!("--{}", field.replace('_', "-"));
        // `run` and `relay` share one table of options, and `mode` selects the rows that apply.
        let row = |specs: &[Spec]| specs.iter().position(|spec| spec.is_in(mode) && spec.matches(&option));
        let (spec, at, values) = match (row(specs), row(shared)) {
            (Some(at), _) => (&specs[at], at, &mut self.given.own),
            (_, Some(at)) => (&shared[at], at, &mut self.given.shared),
            // `--room NAME` may stand for a `room` operand, which is always the only operand of its command.
            _ if field == "room" && specs.last().is_some_and(|spec| spec.field == field) => {
                self.complete_operands = 1;
                (&specs[specs.len() - 1], specs.len() - 1, &mut self.given.own)
            }
            _ => return Err(self.unknown_argument(&option)),
        };
        if value.len() > limits::OPTION_BYTES && spec.value != Some("text") {
            let start = shortened(value);
            let bytes = value.len();
            let max_bytes = limits::OPTION_BYTES;
            return Err(format!(
                "{option} '{start}' has {bytes} bytes; at most {max_bytes} fit in an option"
            ));
        }
        // The parser misses some duplicates: it sees one level of subcommands at a time, and lets an option
        // repeat if any of the commands that it serves allows that.
        if spec.times != Times::Many && values.iter().any(|(other, _)| *other == at) {
            return Err(format!(
                "Error parsing option '{option}' with value '{value}': duplicate values provided"
            ));
        }
        values.push((at, value.into()));
        Ok(())
    }

    /// Fails if a required operand or subcommand is missing, and otherwise normalizes each value.
    fn finish(&mut self) -> Result<(), String> {
        if let Some(operand) = self.operand().filter(|operand| operand.times == Times::Once) {
            return Err(format!("<{}> is missing: {}", operand.field, operand.help));
        }
        let names: Vec<&str> = (self.grammar.commands)().iter().map(|command| command.name).collect();
        if !names.is_empty() {
            return Err(format!("a subcommand is missing: {}", names.join(", ")));
        }
        let CommandLine { grammar, given, .. } = self;
        for (values, specs) in [(&mut given.own, grammar.specs), (&mut given.shared, grammar.shared)] {
            for (at, value) in values {
                if let Some(spec) = specs.get(*at) {
                    *value = spec.normalize(value)?;
                    if spec.field == "state_dir" {
                        given.state_dir = Some(value.clone());
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the command so far, such as `warren ctl send`.
    fn name(&self) -> String {
        self.given.path.iter().fold("warren".into(), |name, word| name + " " + word)
    }

    /// Returns the error message for an unknown argument, with a suggestion if there is one.
    fn unknown_argument(&self, word: &str) -> String {
        let word = &shortened(word);
        let mut known = Vec::new();
        if word.starts_with('-') {
            for option in self.grammar.options() {
                known.push(option.field);
            }
        } else {
            for command in (self.grammar.commands)() {
                known.push(command.name);
            }
        }
        // A word such as `-5` is probably meant as the next operand, and not as an option.
        let is_number = word.as_bytes().get(1).is_some_and(u8::is_ascii_digit) && self.operand().is_some();
        let hint = match self.with_subcommand(word).or_else(|| closest_match(word, &known)) {
            _ if features::CONTROL.is_built && is_number => {
                "; put -- before a text that begins with a dash".into()
            }
            Some(suggestion) => format!("; did you mean '{suggestion}'?"),
            None => String::new(),
        };
        format!("Unrecognized argument: {word}{hint}")
    }

    /// If `word` is an option of a subcommand, returns both words, such as `run --room`.
    fn with_subcommand(&self, word: &str) -> Option<String> {
        if !features::CONTROL.is_built {
            return None;
        }
        let has_option = |command: &Grammar| command.options().any(|option| option.matches(word));
        // If several subcommands have the option, `run` is the likeliest to be meant.
        let mut candidates = self.grammar.command("run").into_iter().chain((self.grammar.commands)());
        let command = candidates.find(has_option)?;
        Some(format!("{} {word}", command.name))
    }
}

fn unmasked(word: &str) -> &str {
    if word == DASH_PLACEHOLDER { "-" } else { word }
}

/// Rejects [bytes that are not UTF-8](os_text), except in paths, in rules about files, and in the arguments for
/// another program.
pub(crate) fn check_bytes(program: Grammar, given: Given) -> Result<Given, Exit> {
    // Descend to the grammar of the innermost subcommand.
    let grammar = given.path.iter().fold(program, |outer, name| outer.command(name).unwrap_or(outer));
    for (values, specs) in [(&given.own, grammar.specs), (&given.shared, grammar.shared)] {
        for (at, value) in values.iter().filter(|(_, value)| value.contains(os_text::MARK)) {
            let is_allowed = specs.get(*at).is_some_and(|spec| {
                let is_file_rule = matches!(spec.field, "allow_files" | "accept_files");
                let is_for_other_program = matches!(
                    (grammar.name, spec.field),
                    ("ssh", "peer") | ("serve", "command") | ("exec", "program" | "env")
                );
                spec.is_path() || is_file_rule || is_for_other_program
            });
            if !is_allowed {
                return Err(Exit::Usage(format!("the argument '{value}' is not UTF-8; write it in UTF-8")));
            }
        }
    }
    Ok(given)
}
