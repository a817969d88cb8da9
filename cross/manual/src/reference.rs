//! The manual's reference of commands, in Markdown. `commands.md.in` has the text above the rows of its table.

use argh::{CommandInfoWithArgs as Command, Optionality, PositionalInfo};

const INTRODUCTION: &str = include_str!("../commands.md.in");

pub(crate) fn page() -> String {
    let mut commands = warren::entry::args_info().commands;
    commands.sort_by_key(|below| below.name);
    let mut page = String::from(INTRODUCTION);
    page.extend(commands.iter().map(|below| row(&below.command)));
    page
}

fn row(command: &Command) -> String {
    let operands: String = command.positionals.iter().map(operand).collect();
    let more = if command.commands.is_empty() { "" } else { " COMMAND ..." };
    format!("| `{}{operands}{more}` | {} |\n", command.name, cell(command.description))
}

/// An operand in a synopsis, behind a space.
fn operand(operand: &PositionalInfo) -> String {
    let name = operand.name.to_ascii_uppercase();
    match operand.optionality {
        Optionality::Required => format!(" {name}"),
        Optionality::Optional => format!(" [{name}]"),
        Optionality::Repeating | Optionality::Greedy => format!(" [{name}]..."),
    }
}

/// Text as a cell of a table, which a bare `|` would end.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_row_of_two_cells() {
        let page = page().replace("\\|", "");
        let rows: Vec<&str> = page.lines().filter(|line| line.starts_with("| `")).collect();
        assert_eq!(rows.len(), warren::entry::args_info().commands.len());
        assert!(rows.iter().all(|row| row.matches('|').count() == 3), "{page}");
    }
}
