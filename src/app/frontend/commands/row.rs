//! Defines [`Row`], an entry in the table of commands, and the `const` methods that build one.
//!
//! The methods drop the texts and functions that this build cannot use, to keep small builds small.

use warren_engine::api::Command;
use warren_model::features::{CONTROL, Feature, ROOMS};

use crate::app::{
    cli::{self, Grammar, Group, Spec},
    frontend::{
        display::View,
        json::{BadLine, Fields},
    },
};

/// Builds the node's command from its JSON fields.
type Build = fn(&Fields) -> Result<Command, BadLine>;

/// One command in JSON, in a shell and in a chat. An empty name means that a frontend lacks the command.
pub(crate) struct Row {
    /// The command's name in JSON (`cmd`).
    pub(crate) name: &'static str,
    /// Whether this row is only for shells or chats. Another row with the same `name` parses the JSON command.
    pub(super) is_variant: bool,
    /// Validates the JSON fields, and builds the command for the node.
    pub(super) build: Build,
    /// The options and operands. A shell accepts all of them, and a chat only the operands and the options
    /// marked with [`Spec::in_chat`].
    pub(in crate::app::frontend) arguments: &'static [Spec],
    /// The command's name in a shell.
    pub(in crate::app::frontend) shell_name: &'static str,
    /// The description in `--help`.
    about: &'static str,
    /// The heading under which `--help` lists the command.
    group: Group,
    /// The command's names in a chat, without the slash and separated by spaces. `/help` shows the first.
    pub(super) chat_names: &'static str,
    /// The description in `/help`.
    pub(super) brief: &'static str,
    /// Whether a chat uses its current room if the operand is omitted.
    pub(super) is_room_implied: bool,
    /// Formats the lines that replace `{@lines}` in the templates.
    pub(super) lines: fn(&View<'_>) -> Vec<String>,
    /// The template of the answer in a shell. See [`View::fill`].
    pub(super) answer_template: &'static str,
    /// The template of the answer in a chat, if it differs from `answer_template`.
    pub(super) chat_answer_template: Option<&'static str>,
    /// The name of the feature that the command needs, if this build lacks that feature.
    pub(in crate::app::frontend) missing_feature: Option<&'static str>,
}

/// Starts the row of a JSON command. [`Row::shell`] and [`Row::chat`] add it to the other frontends.
pub(super) const fn command(name: &'static str, build: Build) -> Row {
    Row {
        name,
        is_variant: false,
        build,
        arguments: &[],
        shell_name: "",
        about: "",
        group: Group::Node,
        chat_names: "",
        brief: "",
        is_room_implied: false,
        lines: |_| Vec::new(),
        answer_template: "",
        chat_answer_template: None,
        missing_feature: None,
    }
}

/// Starts a row that gives an existing JSON command another form in a shell or a chat.
pub(super) const fn variant_of(name: &'static str, build: Build) -> Row {
    Row { is_variant: true, ..command(name, build) }
}

pub(super) const fn operand(name: &'static str, help: &'static str) -> Spec {
    described(cli::operand(), name, help)
}

/// Returns an option with a value. `value` is the placeholder in the help.
pub(super) const fn option(name: &'static str, value: &'static str, help: &'static str) -> Spec {
    described(cli::value(value), name, help)
}

pub(super) const fn switch(name: &'static str, help: &'static str) -> Spec {
    described(cli::switch(), name, help)
}

/// Gives an argument its name and help. Only shell commands show that help, and they need the control socket,
/// so a build without `CONTROL` drops it. The same holds for the other texts that depend on `CONTROL` below.
const fn described(spec: Spec, name: &'static str, help: &'static str) -> Spec {
    spec.described("", name, if CONTROL.is_built { help } else { "" })
}

impl Row {
    /// Sets the arguments: the options first, then the operands. A shell accepts only the options that
    /// [`cli::COMMAND_OPTIONS`] has too.
    pub(super) const fn takes(self, arguments: &'static [Spec]) -> Self {
        Row { arguments, ..self }
    }

    /// Lets a chat use its current room if the operand is omitted.
    pub(super) const fn or_current_room(self) -> Self {
        Row { is_room_implied: true, ..self }
    }

    /// Adds the command to `warren` and `warren ctl` under `shell_name`. The help lists it in `group`.
    pub(super) const fn shell(self, group: Group, shell_name: &'static str, about: &'static str) -> Self {
        Row { group, shell_name, about: if CONTROL.is_built { about } else { "" }, ..self }
    }

    /// Adds the command to the terminal and the node's web page, as a slash command.
    pub(super) const fn chat(self, chat_names: &'static str, brief: &'static str) -> Self {
        if ROOMS.is_built { Row { chat_names, brief, ..self } } else { self }
    }

    /// Sets the function that formats `{@lines}`, and resets the template to just these lines.
    pub(super) const fn answer_lines(self, lines: fn(&View<'_>) -> Vec<String>) -> Self {
        Row { lines, answer_template: "{@lines}", ..self }
    }

    /// Sets the template of the answer.
    pub(super) const fn answer_template(self, answer_template: &'static str) -> Self {
        Row { answer_template, ..self }
    }

    /// Sets a separate template for chats.
    pub(super) const fn chat_answer_template(self, chat_answer_template: &'static str) -> Self {
        Row {
            chat_answer_template: if ROOMS.is_built { Some(chat_answer_template) } else { None },
            answer_template: if CONTROL.is_built { self.answer_template } else { "" },
            ..self
        }
    }

    /// Makes a build without the feature reject the command with `not_built`. Call this last, because it
    /// discards the row's functions and templates.
    pub(super) const fn needs(self, feature: Feature) -> Self {
        if feature.is_built {
            return self;
        }
        let Row { name, is_variant, shell_name, about, group, chat_names, arguments, .. } = self;
        // `WhoAmI` is a placeholder. It is never built, because `missing_feature` is checked first.
        let bare = command(name, |_| Ok(Command::WhoAmI));
        let bare = Row { is_variant, shell_name, group, missing_feature: Some(feature.noun), ..bare };
        if ROOMS.is_built { Row { about, chat_names, arguments, ..bare } } else { bare }
    }

    /// Removes the command from a build without the feature, by returning a row without any name. Unlike with
    /// `needs`, the node then reports an unknown command. A build without rooms keeps the name, since its user may
    /// know the command from a larger build.
    pub(super) const fn only_with(self, feature: Feature) -> Self {
        if feature.is_built || !ROOMS.is_built {
            self.needs(feature)
        } else {
            variant_of("", |_| Ok(Command::WhoAmI))
        }
    }

    /// Returns the command's grammar, or `None` if shells lack the command.
    ///
    /// A row with a `missing_feature` keeps its grammar, so that [`Self::check_built`] reports the command as
    /// refused instead of the parser reporting a usage error. A build without rooms has no space for that.
    pub(super) fn grammar(&self) -> Option<Grammar> {
        let mut grammar = cli::subcommand(self.shell_name).in_group(self.group).needs(CONTROL);
        if !ROOMS.is_built {
            grammar.missing_feature = grammar.missing_feature.or(self.missing_feature);
        }
        let grammar = grammar.described(self.about, self.arguments, cli::COMMAND_OPTIONS);
        (!self.shell_name.is_empty()).then_some(Grammar { shared: cli::Ctl::GRAMMAR.specs, ..grammar })
    }
}
