//! Parses the file of `--mqtt-acl`, which has the format of mosquitto's `acl_file`.
//!
//! mosquitto takes nearly any text as a topic, so a slip in a `deny` line silently denies nothing. This parser
//! refuses the lines that cannot work as they were meant.

use warren_base::{
    spelling::{is_invisible, is_quote},
    text_input::{entries, without_comment},
};
use warren_model::{Pattern, roster_name::are_alike};

use super::{AclLine, MqttUser, is_one_name};

const SYNTAX: &str =
    "it is not 'user NAME', nor 'topic' or 'pattern' with [read|write|readwrite|deny] and a topic filter";

/// Parses the file. A `user` line applies to the `topic` lines after it. `users` are those of the password
/// file, if there is one.
pub(super) fn parse(text: &str, users: &[MqttUser]) -> Result<Vec<AclLine>, String> {
    let mut rules = Vec::new();
    // The number and the text of the line of each rule.
    let mut sources = Vec::new();
    let mut user = "";
    for (number, line) in entries(text) {
        let (word, rest) = first_word(line);
        let word = word.to_ascii_lowercase();
        if word == "user" && !rest.is_empty() {
            user = parse_user(rest, users).map_err(|why| refusal(number, line, &why))?;
        } else {
            rules.push(parse_rule(&word, rest, user).map_err(|why| refusal(number, line, why))?);
            sources.push((number, line));
        }
    }
    for (rule, (number, line)) in rules.iter().zip(sources) {
        if rule.permissions == 0 {
            check_denial(rule, &rules, users).map_err(|why| refusal(number, line, &why))?;
        }
    }
    Ok(rules)
}

/// Returns the rules that are valid by themselves, of a file that [`parse`] refuses.
pub(super) fn valid_rules(text: &str, users: &[MqttUser]) -> Vec<AclLine> {
    let mut rules = Vec::new();
    let mut user = "";
    for (_, line) in entries(text) {
        let (word, rest) = first_word(line);
        let word = word.to_ascii_lowercase();
        if word == "user" {
            user = parse_user(rest, users).unwrap_or(rest);
        } else {
            rules.extend(parse_rule(&word, rest, user));
        }
    }
    rules
}

/// Returns the error for a line. It quotes only a rule or a user's name, since any other line may be meant for the
/// password file.
fn refusal(number: usize, line: &str, why: &str) -> String {
    let (word, rest) = first_word(line);
    let word = word.to_ascii_lowercase();
    let is_rule = matches!(word.trim_end_matches('s'), "topic" | "pattern");
    if is_rule || (word == "user" && is_one_name(rest)) {
        format!("line {number}, '{line}': {why}")
    } else {
        format!("line {number}: {why}")
    }
}

/// Returns the name in a `user` line. A name that the password file lacks is accepted, since the user may
/// just have been removed, unless it is another spelling of a name that the file has.
fn parse_user<'a>(text: &'a str, users: &[MqttUser]) -> Result<&'a str, String> {
    let is_known = |name: &str| users.iter().any(|user| user.name == name);
    // A known user's name is taken whole, even if a part of it looks like a comment.
    let name = if is_known(text) { text } else { without_comment(text) };
    if is_known(name) {
        return Ok(name);
    }
    if name.starts_with(is_quote) {
        return Err("the quotes would be a part of the user name; remove them".into());
    }
    if name.contains(is_invisible) {
        return Err("the user name has an invisible character; type it again".into());
    }
    let resembles = |user: &&MqttUser| {
        name.split([' ', '\t', ',', ';', ':', '=']).any(|word| word == user.name)
            || are_alike(name, &user.name)
    };
    match users.iter().find(resembles) {
        Some(user) => {
            Err(format!("--mqtt-users has no such user, but it has '{}'; name one user exactly", user.name))
        }
        None => Ok(name),
    }
}

/// Parses a line that consists of the keyword `word` and the `rest`.
fn parse_rule(word: &str, rest: &str, user: &str) -> Result<AclLine, &'static str> {
    let user = match word {
        "topic" => Some(user.to_owned()),
        "pattern" => None,
        _ => return Err(SYNTAX),
    };
    let (first, after_first) = first_word(rest);
    let (permissions, filter) = match permissions_of(first) {
        Some(_) if after_first.is_empty() => return Err("the topic filter is missing"),
        Some(permissions) => (permissions, after_first),
        // A single word is the filter. Without a permission, it may be read and written.
        None if after_first.is_empty() => (AclLine::READ | AclLine::WRITE, first),
        // A topic followed by a comment. The slash distinguishes it from a mistyped permission before the
        // filter `#`.
        None if first.contains('/') && after_first.starts_with('#') => {
            (AclLine::READ | AclLine::WRITE, first)
        }
        None => return Err(SYNTAX),
    };
    let filter = without_comment(filter);
    check_spelling(filter)?;
    if user.is_some() && (filter.contains("%u") || filter.contains("%c")) {
        return Err("%u and %c stand for the user and the client only in a 'pattern' line");
    }
    if user.is_none() && ["%U", "%C", "${"].iter().any(|wrong| filter.contains(wrong)) {
        return Err("a pattern has %u for the user and %c for the client, and nothing else is replaced");
    }
    if permissions == 0 && filter.ends_with('/') {
        return Err("it would deny only a topic that ends with a slash; end it with '/#' to deny all below");
    }
    Ok(AclLine { user, permissions, filter: filter.parse().map_err(|_| SYNTAX)? })
}

fn permissions_of(word: &str) -> Option<u8> {
    match word.to_ascii_lowercase().as_str() {
        "readwrite" => Some(AclLine::READ | AclLine::WRITE),
        "read" => Some(AclLine::READ),
        "write" => Some(AclLine::WRITE),
        "deny" => Some(0),
        _ => None,
    }
}

/// Refuses a filter that has the syntax of another kind of file, which would be taken as a part of the topic.
fn check_spelling(filter: &str) -> Result<(), &'static str> {
    let words: Vec<&str> = filter.split_whitespace().collect();
    let is_beside_others =
        |word: Option<&&str>| words.len() > 1 && word.is_some_and(|word| permissions_of(word).is_some());
    // A topic may have spaces, as in `zigbee2mqtt/living room/set`, but its first level does not recur.
    let first_level = filter.split_inclusive('/').next().unwrap_or_default();
    let is_list = first_level.ends_with('/')
        && filter.split([' ', '\t', ',', ';']).skip(1).any(|word| word.starts_with(first_level));
    if filter.split('/').any(|level| level.starts_with(is_quote)) || filter.ends_with(['"', '”']) {
        Err("the quotes would be a part of the topic; remove them")
    } else if filter.contains(|c: char| is_invisible(c) || c.is_whitespace() && c != ' ') {
        Err("the topic has an invisible character, a tab or a no-break space; type it again")
    } else if filter.split('/').any(|level| level.starts_with('*') || level.ends_with('*')) {
        Err("'*' is no wildcard; write '+' for one level, or '#' for all further ones")
    } else if is_beside_others(words.first()) || is_beside_others(words.last()) {
        Err("a line has one of read, write, readwrite and deny, and the rest is the topic")
    } else if filter.contains(" //") || filter.contains(" ;") {
        Err("the comment would be a part of the topic; begin it with ' #'")
    } else if filter.starts_with(['=', ':']) || filter.ends_with([',', ';']) {
        Err("the punctuation would be a part of the topic; remove it")
    } else if is_list || filter.contains(", ") && filter.rsplit(", ").all(|part| part.contains('/')) {
        Err("it would be one topic; write a line for each")
    } else {
        Ok(())
    }
}

/// Refuses a `deny` line that applies to nobody, or that never decides.
fn check_denial(denial: &AclLine, rules: &[AclLine], users: &[MqttUser]) -> Result<(), String> {
    let mut grants =
        rules.iter().filter(|rule| rule.permissions != 0 && may_overlap(&rule.filter, &denial.filter));
    let is_known = |name: &str| users.iter().any(|user| user.name == name);
    match denial.user.as_deref() {
        // The lines of a user come before the patterns.
        None if grants.clone().next().is_some() && grants.clone().all(|grant| grant.user.is_some()) => {
            Err("it denies nothing, since 'topic' lines win over patterns; put 'topic deny' under each user"
                .into())
        }
        Some("") if !users.is_empty() => {
            Err("before the first 'user' line, it applies only to clients without a \
             user name, who cannot connect; put it under each user"
                .into())
        }
        Some(name) if !users.is_empty() && !is_known(name) => {
            // The denial of a removed user is harmless, unless it was meant for a user who has the topic.
            let is_meant_for = |other: &str| is_known(other) && differ_by_a_slip(name, other);
            if grants.any(|grant| grant.user.as_deref().is_none_or(is_meant_for)) {
                return Err(format!(
                    "--mqtt-users has no user '{name}'; correct the name, or remove that user's lines"
                ));
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Whether some topic may match both filters. A level with `%u` or `%c` may be anything.
fn may_overlap(one: &Pattern, other: &Pattern) -> bool {
    let is_open = |level: &str| level == "+" || level.contains('%');
    let mut one = one.as_str().split('/');
    let mut other = other.as_str().split('/');
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(level), Some(other)) if level == other || is_open(level) || is_open(other) => {}
            _ => return false,
        }
    }
}

/// Whether two names differ in at most two neighbouring bytes, as after a slip of the finger.
fn differ_by_a_slip(one: &str, other: &str) -> bool {
    let common_start = one.bytes().zip(other.bytes()).take_while(|(one, other)| one == other).count();
    let common_end =
        one.bytes().rev().zip(other.bytes().rev()).take_while(|(one, other)| one == other).count();
    common_start + common_end + 2 >= one.len().max(other.len())
}

/// Splits a text into its first word and the rest.
fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim())
}
