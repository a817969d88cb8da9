//! Implements `warren completions`.
//!
//! The scripts for the shells contain no commands or options. They call `warren completions --after WORDS`,
//! and [`proposals`] answers from the [`Grammar`].

use warren_model::features;

use super::{
    grammar::Grammar,
    help::brief,
    reader::{CommandLine, Stop},
    spec::{Mode, Spec},
    subcommands::Completions,
};

/// Why no completion script can be printed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoCompletions {
    #[error("there are no completions for '{0}', only for bash, zsh and fish")]
    Shell(String),
    #[error("this warren was built without {}", features::COMPLETIONS.noun)]
    NotBuilt,
}

impl Completions {
    /// Returns the completion script for the requested shell.
    pub(crate) fn script(&self) -> Result<&'static str, NoCompletions> {
        if !features::COMPLETIONS.is_built {
            return Err(NoCompletions::NotBuilt);
        }
        // The user may pass `$SHELL`, which is a path.
        match self.shell.rsplit('/').next() {
            Some("bash") => Ok(include_str!("completions/warren.bash")),
            Some("zsh") => Ok(include_str!("completions/_warren")),
            Some("fish") => Ok(include_str!("completions/warren.fish")),
            _ => Err(NoCompletions::Shell(self.shell.clone())),
        }
    }
}

/// Lists the words that may follow `words` on a command line, one per line, with a tab before any description.
///
/// A line `:files` or `:directories` asks the shell to complete a path itself.
pub(crate) fn proposals(root: Grammar, words: &[String]) -> String {
    let words = super::split(words);
    let mut valid_words = Vec::new();
    let mut accepted_count = 0;
    for word in &words {
        valid_words.push(word.as_str());
        match CommandLine::new(root).read(&valid_words) {
            Ok(()) => accepted_count = valid_words.len(),
            // The word is an option whose value has yet to follow, so it stays.
            Err(Stop::NoValue(..)) => {}
            // Skip an invalid word. The command reports it when it is run.
            Err(_) => valid_words.truncate(accepted_count),
        }
    }
    let mut line = CommandLine::new(root);
    if let Err(Stop::NoValue(option, _)) = line.read(&valid_words) {
        return values(option, &line.grammar);
    }
    let mut lines = line.operand().map(|operand| values(operand, &line.grammar)).unwrap_or_default();
    for command in (line.grammar.commands)() {
        lines += &format!("{}\t{}\n", command.name, brief(command.about));
    }
    // `missing_feature` is set for an option whose feature this build lacks.
    for option in line.grammar.options().filter(|option| option.missing_feature.is_none()) {
        lines += &format!("--{}\t{}\n", option.name(), brief(option.help));
    }
    lines + "--help\tshow the everyday options\n--help-all\tshow all options\n"
}

/// Lists the completions for the value of an option or operand.
fn values(spec: &Spec, grammar: &Grammar) -> String {
    // The value's name in the help, or else the field's name, tells whether the value is a path.
    match spec.value.unwrap_or(spec.field) {
        "path" | "file" => ":files\n".into(),
        "dir" => ":directories\n".into(),
        _ => {
            // A relay does not join the public DHT.
            let is_valid = |word: &&str| grammar.mode != Mode::Relay || *word != "public";
            spec.choices
                .split_terminator(' ')
                .filter(is_valid)
                .fold(String::new(), |all, word| all + word + "\n")
        }
    }
}
