//! The command line as the program uses it. Its subcommands and their options may grow, because no other crate sees
//! them. They hide their namesakes of 0.2 among the other items of [`cli`](super), which this module has, too.

pub(crate) use super::subcommands::Pair;
pub(crate) use super::{
    completions::proposals,
    grammar::{Given, Grammar, Values, subcommand},
    line::Line,
    options::node_grammar,
    parser::{COMMAND_OPTIONS, PROGRAM_OPTIONS},
    spec::{Spec, Times, operand, switch, value},
    subcommands::{Ask, Completions, Ctl, Forward, Id, Invite, Nat, Page, Publish, Serve, Ssh, Subscribe},
    table::NodeOptions,
    *,
};

/// Parses one line of a configuration file as the options of a subcommand.
pub(crate) fn parse_line(mode: Mode, line: &str) -> Result<Box<NodeOptions>, String> {
    let mut values = Values::new();
    Line::new(line).add(mode, &mut values, &|_| Ok(()))?;
    Ok(Box::new(NodeOptions::given(mode, &values)))
}
