//! What a row of the table of commands can say. A build keeps only the texts and functions that it can use.

use crate::{
    app::{
        cli::{self, Grammar, Group, Parser, Spec},
        frontend::{
            display::View,
            json::{BadLine, Fields},
        },
    },
    base::features::{CONTROL, Feature},
    engine::api::Command,
};

/// Makes the node's command of the fields of its JSON.
type Build = fn(&Fields) -> Result<Command, BadLine>;

/// A command. An empty name means that the frontend does not have it.
pub(crate) struct Row {
    /// Its `cmd` in JSON.
    pub(crate) name: &'static str,
    /// Another row has the same `cmd`, and reads it.
    pub(super) is_variant: bool,
    pub(super) build: Build,
    /// What people give. A shell has all of them, a chat only the operands and an option with [`Spec::in_chat`].
    pub(in crate::app::frontend) arguments: &'static [Spec],
    /// Its name in a shell.
    pub(in crate::app::frontend) shell: &'static str,
    about: &'static str,
    group: Group,

    /// Its names behind a slash, with spaces between them. The help shows the first.
    pub(super) chat: &'static str,
    pub(super) brief: &'static str,
    /// In a chat, the current room stands in for its operand.
    pub(super) is_room_implied: bool,
    /// The `{@lines}` of its answer.
    pub(super) lines: fn(&View<'_>) -> Vec<String>,
    /// Its answer in a shell, and in a chat, as templates of [`View::fill`].
    pub(super) says: &'static str,
    pub(super) tells: Option<&'static str>,
    /// The noun of the feature that this build lacks for it.
    pub(in crate::app::frontend) missing: Option<&'static str>,
}

/// A command that only programs can give, until the row says more.
pub(super) const fn command(name: &'static str, build: Build) -> Row {
    Row {
        name,
        is_variant: false,
        build,
        arguments: &[],
        shell: "",
        about: "",
        group: Group::Node,

        chat: "",
        brief: "",
        is_room_implied: false,
        lines: |_| Vec::new(),
        says: "",
        tells: None,
        missing: None,
    }
}

/// Another way for people to give a command of the table.
pub(super) const fn variant_of(name: &'static str, build: Build) -> Row {
    Row { is_variant: true, ..command(name, build) }
}

pub(super) const fn operand(name: &'static str, help: &'static str) -> Spec {
    described(cli::operand(), name, help)
}

/// `value`: what the help calls its value.
pub(super) const fn option(name: &'static str, value: &'static str, help: &'static str) -> Spec {
    described(cli::value(value), name, help)
}

pub(super) const fn switch(name: &'static str, help: &'static str) -> Spec {
    described(cli::switch(), name, help)
}

const fn described(spec: Spec, name: &'static str, help: &'static str) -> Spec {
    spec.described("", name, if CONTROL.is_built { help } else { "" })
}

impl Row {
    /// Its options, then its operands.
    pub(super) const fn takes(self, arguments: &'static [Spec]) -> Self {
        Row { arguments, ..self }
    }

    pub(super) const fn or_current_room(self) -> Self {
        Row { is_room_implied: true, ..self }
    }

    /// `warren` and `warren ctl` have it under this name, and their help lists it in this group.
    pub(super) const fn shell(self, group: Group, shell: &'static str, about: &'static str) -> Self {
        Row { group, shell, about: if CONTROL.is_built { about } else { "" }, ..self }
    }

    /// The terminal and the node's page have it.
    pub(super) const fn chat(self, chat: &'static str, brief: &'static str) -> Self {
        Row { chat, brief, ..self }
    }

    /// Its answer is these lines, unless a template says more.
    pub(super) const fn lists(self, lines: fn(&View<'_>) -> Vec<String>) -> Self {
        Row { lines, says: "{@lines}", ..self }
    }

    /// The words for its answer.
    pub(super) const fn says(self, says: &'static str) -> Self {
        Row { says, ..self }
    }

    /// Other words for a chat.
    pub(super) const fn tells(self, tells: &'static str) -> Self {
        Row { tells: Some(tells), says: if CONTROL.is_built { self.says } else { "" }, ..self }
    }

    /// A build without the feature refuses it. This comes last, since it drops what the row has said.
    pub(super) const fn needs(self, feature: Feature) -> Self {
        if feature.is_built {
            return self;
        }
        let Row { shell, about, group, chat, arguments, .. } = self;
        let bare = command(self.name, |_| Ok(Command::WhoAmI));
        Row { shell, about, group, chat, arguments, missing: Some(feature.noun), ..bare }
    }

    /// A build without the feature does not know the command at all. By that, clients tell what a node cannot do.
    pub(super) const fn only_with(self, feature: Feature) -> Self {
        if feature.is_built { self } else { variant_of("", |_| Ok(Command::WhoAmI)) }
    }

    /// Its grammar in a shell, if it has one.
    pub(super) fn grammar(&self, parser: Parser) -> Option<Grammar> {
        let grammar = cli::subcommand(self.shell).in_group(self.group).needs(CONTROL);
        let grammar = grammar.described(self.about, self.arguments, parser);
        (!self.shell.is_empty()).then_some(Grammar { shared: cli::Ctl::GRAMMAR.specs, ..grammar })
    }
}
