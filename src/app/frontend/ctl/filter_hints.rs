//! Suggests the filter that a user of `warren sub` has probably meant, in the cases in which the command would
//! otherwise wait in silence.

use warren_model::{Pattern, Room};

/// Describes what the command waits for.
pub(super) fn awaited(room: &Room, pattern: Option<&Pattern>) -> String {
    match pattern {
        Some(pattern) => format!("messages in '{room}' whose subject matches '{pattern}'"),
        None => format!("messages in '{room}'; for those with a subject, use '{room}/#'"),
    }
}

/// Returns the hint for a command that prints only chat, after a message with this subject has arrived.
pub(super) fn for_missing_pattern(room: &Room, subject: &str) -> String {
    format!(
        "'{room}' alone prints only chat; to get '{room}/{subject}' and all other subjects, use '{room}/#'"
    )
}

/// Returns a hint if a pattern has the wildcards of the shell, NATS or zenoh. A subject may contain these
/// characters, so they are no error.
pub(super) fn for_foreign_wildcards(room: &Room, pattern: &Pattern) -> Option<String> {
    let levels: Vec<&str> = pattern.as_str().split('/').collect();
    let mut meant = Vec::new();
    for (index, level) in levels.iter().enumerate() {
        let is_last = index + 1 == levels.len();
        meant.push(match *level {
            "**" | ">" if is_last => "#",
            level if level.contains('*') => "+",
            level => level,
        });
    }
    (meant != levels).then(|| {
        let meant = meant.join("/");
        format!("in '{room}/{pattern}', only + (one level) and # (all further levels) are wildcards; did you mean '{room}/{meant}'?")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suggestion(pattern: &str) -> Option<String> {
        let hint =
            for_foreign_wildcards(&"plant".parse().expect("a room"), &pattern.parse().expect("a pattern"))?;
        Some(hint.rsplit('\'').nth(1).expect("a quoted filter").to_owned())
    }

    #[test]
    fn the_wildcards_of_other_programs_are_translated() {
        for (given, meant) in [
            ("*/temp", "plant/+/temp"),
            ("hall/*", "plant/hall/+"),
            ("hall/temp*", "plant/hall/+"),
            ("hall/**", "plant/hall/#"),
            ("*/>", "plant/+/#"),
        ] {
            assert_eq!(suggestion(given).as_deref(), Some(meant));
        }
    }

    #[test]
    fn other_patterns_get_no_hint() {
        for pattern in ["hall/temp", "+/temp", "#", "a/>/b"] {
            assert_eq!(suggestion(pattern), None);
        }
    }
}
