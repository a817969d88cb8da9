//! Builds the command `pair` from JSON, from `/pair` and from `warren pair`, and formats its answer for a chat.
//!
//! `/pair` accepts options of `warren pair`. Both are converted to JSON, so [`command()`] validates all three
//! forms.

use std::time::Duration;

use warren_engine::{
    api::{Command, PairRequest},
    node::PAIRING_PERMISSIONS,
    settings::contacts,
};
use warren_model::spelling;

use super::{AnswerContext, named};
use crate::app::{
    cli::Pair,
    frontend::{
        display::View,
        json::{BadLine, Fields, Object, Reading, quote},
    },
};

/// How long a pairing code is valid. No pairing waits longer.
const PAIRING_CODE_AGE: Duration = Duration::from_secs(10 * 60);

/// How long the side that was given a pairing code searches for the other side. Guessing the port of a NAT
/// takes up to a minute.
const PAIRING_SEARCH: Duration = Duration::from_secs(60);

/// Builds the command from its JSON fields.
pub(super) fn command(fields: &Fields) -> Result<Command, BadLine> {
    if fields.flag("cancel")? {
        return Ok(Command::Pair(None));
    }
    let code = fields.optional("code")?.map(str::parse).transpose().map_err(bad)?;
    let name = fields.optional("name")?.map(contacts::name).transpose().map_err(bad)?;
    let mut permissions = Vec::new();
    for word in
        fields.optional("allow")?.unwrap_or_default().split([',', ' ']).filter(|word| !word.is_empty())
    {
        // `quote` only truncates a very long word, so that an error which repeats it stays short.
        permissions.push(quote(word).parse().map_err(bad)?);
    }
    if permissions.len() > PAIRING_PERMISSIONS {
        return Err(bad("these are too many permissions; grant further ones with 'warren allow'".into()));
    }
    let wait = match fields.number("wait")?.map(Duration::from_secs) {
        None if code.is_some() => PAIRING_SEARCH,
        None => PAIRING_CODE_AGE,
        Some(wait) if !wait.is_zero() && wait <= PAIRING_CODE_AGE => wait,
        Some(wait) => return Err(bad_wait(&wait.as_secs().to_string())),
    };
    let room = fields.room()?;
    let roster_name = super::roster::roster_name(fields)?;
    if room.is_none() && roster_name.is_some() {
        return Err(bad("--as gives a name in a private room; name that with --room".into()));
    }
    Ok(Command::Pair(Some(Box::new(PairRequest { code, name, permissions, room, roster_name, wait }))))
}

/// Builds the command from the words after `/pair`. The chat's current room is ignored.
pub(super) fn typed(fields: &Fields) -> Result<Command, BadLine> {
    let mut words = fields.optional("words")?.unwrap_or_default().split_whitespace();
    let mut args = Pair::default();
    while let Some(word) = words.next() {
        let mut value = || words.next().map(String::from).ok_or_else(|| bad(format!("{word} needs a value")));
        match word {
            "--cancel" => return Ok(Command::Pair(None)),
            "--allow" => args.allow.push(value()?),
            "--name" => args.name = Some(value()?),
            "--room" => args.room = Some(value()?),
            "--as" => args.r#as = Some(value()?),
            "--wait" => args.wait = Some(value()?),
            _ if !word.starts_with("--") => args.code.push(word.into()),
            _ => {
                let known = "--allow, --name, --room, --as, --wait and --cancel";
                return Err(bad(format!("/pair does not take '{}', only {known}", quote(word))));
            }
        }
    }
    Ok(command_json(&args)?.1)
}

/// Converts the arguments of `warren pair` to JSON. Also returns the command that a node builds from that JSON.
pub(in crate::app::frontend) fn command_json(args: &Pair) -> Result<(Object, Command), BadLine> {
    // 1000 is the unit of a bare number in milliseconds, so `--wait 30` means 30 seconds.
    let seconds = |word| spelling::time(word, 1000).and_then(|time| u32::try_from(time.as_secs()).ok());
    let wait = args.wait.as_deref().map(|word| seconds(word).ok_or_else(|| bad_wait(word))).transpose()?;
    let code = if args.code.is_empty() { None } else { Some(args.code.join(" ")) };
    let command_json = Object::command("pair")
        .maybe("code", code.as_ref())
        .maybe("name", args.name.as_ref())
        .text("allow", &args.allow.join(","))
        .maybe("room", args.room.as_ref())
        .maybe("as", args.r#as.as_ref())
        .maybe_number("wait", wait.map(f64::from));
    // `named` finds the entry of `pair` in the table of commands, and `into_user_command` validates the JSON
    // by it.
    let command = AnswerContext::new(named("pair")?, &command_json).into_user_command()?.command;
    Ok((command_json, command))
}

/// Formats the answer for a chat.
pub(super) fn lines(view: &View<'_>) -> Vec<String> {
    vec![match (view.answer.text("code"), view.answer.number("wait")) {
        (_, None) => "the pairing has ended".into(),
        ("", Some(wait)) => format!("looking for the other end, for up to {wait} s"),
        (code, Some(wait)) => {
            let options = view.answer.texts("options");
            let or = if options.is_empty() { "or" } else { "or, from another network," };
            format!(
                "at the other end, type /pair {code} {or}\n  {}\n  \
                the code works once, for {wait} s; /pair --cancel withdraws it",
                command_line(code, options.iter().copied())
            )
        }
    }]
}

/// Returns the shell command that the user must run on the other machine.
pub(in crate::app::frontend) fn command_line<'a>(
    code: &str,
    options: impl Iterator<Item = &'a str>,
) -> String {
    options.fold(format!("warren pair {code}"), |line, option| line + " " + option)
}

fn bad_wait(word: &str) -> BadLine {
    let max_seconds = PAIRING_CODE_AGE.as_secs();
    bad(format!("a pairing cannot wait '{}' seconds; give 1 to {max_seconds}", quote(word)))
}

fn bad(why: String) -> BadLine {
    BadLine::new("bad_value", why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::frontend::commands::chat;

    fn wish(line: &str) -> Result<Option<Box<PairRequest>>, String> {
        match chat::parse(line, Some("den")).map_err(|bad| bad.message)?.command {
            Command::Pair(wish) => Ok(wish),
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn a_chat_takes_the_words_of_the_command_line() {
        let bare = wish("pair").expect("valid").expect("a wish");
        assert_eq!((bare.code, bare.room, bare.wait), (None, None, PAIRING_CODE_AGE));
        let full = wish("pair k7qd m2xw --allow 22,files 9htf 4bnr --name pi --allow operator --room family");
        let full = full.expect("valid").expect("a wish");
        assert_eq!(full.code, "K7QD-M2XW-9HTF-4BNR".parse().ok());
        assert_eq!((full.name, full.room), ("pi".parse().ok(), "family".parse().ok()));
        assert_eq!((full.permissions.len(), full.wait), (3, PAIRING_SEARCH));
        assert!(wish("pair --cancel").expect("valid").is_none());
    }

    #[test]
    fn wrong_words_are_named() {
        for (words, part) in [
            ("K7QD-M2XW-9HTF-4BNS", "mistyped"),
            ("--allow ssh", "'ssh'"),
            ("--allow", "--allow needs a value"),
            ("--name me@pi", "'me@pi'"),
            ("--as ada", "--room"),
            ("--room den --as a/b/c", "'a/b/c'"),
            ("--wait 601", "'601'"),
            ("--wait 0", "'0'"),
            ("--wait soon", "'soon'"),
            ("--control x", "'--control'"),
            (&"--allow 1 ".repeat(PAIRING_PERMISSIONS + 1), "too many"),
        ] {
            let why = wish(&format!("pair {words}")).expect_err(words);
            assert!(why.contains(part), "{words}: {why}");
        }
    }
}
