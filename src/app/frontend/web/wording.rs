//! Adapts the node's messages for the web page. Where a message advises a shell command or an option, the
//! page has a button, so the advice is reworded before the JSON line is sent.

use std::borrow::Cow;

/// Prefixes of the JSON lines that may contain such advice. These lines contain no messages of peers.
const ADVICE_LINE_PREFIXES: [&str; 6] = [
    r#"{"event":"error""#,
    r#"{"event":"file""#,
    r#"{"event":"pairing_failed""#,
    r#"{"event":"ok","cmd":"status""#,
    r#"{"event":"ok","cmd":"files""#,
    r#"{"event":"ok","cmd":"cancel_file""#,
];

/// Replacements as `[first, last, new]`: the text from `first` to the end of `last` becomes `new`.
const PHRASES: [[&str; 3]; 8] = [
    [
        "on that machine, type 'warren allow ",
        "--allow-files",
        "its user can give you the permission to send files",
    ],
    ["; 'warren contacts' lists them", "makes one", "; pair with it first"],
    ["'warren contacts remove ", "'\"", "remove that contact\""],
    [": --mainline or /mainline on turns", " it on", "; turn it on"],
    ["check that it runs with", " --mainline", "check that it runs with the DHT turned on"],
    ["the DHT (", "--mainline)", "BitTorrent's DHT"],
    [
        "no bootstrap peer was named, and none",
        "type an invitation",
        "invite others, or join by an invitation",
    ],
    ["; leave --room out", ": the end", ": the end"],
];

/// Applies [`PHRASES`] to a JSON line that begins with one of [`ADVICE_LINE_PREFIXES`].
pub(super) fn for_page(line: &str) -> Cow<'_, str> {
    let mut line = Cow::from(line);
    if ADVICE_LINE_PREFIXES.iter().any(|start| line.starts_with(start)) {
        for [first, last, new] in PHRASES {
            // A match must lie within one JSON string, even if a file's name contains a phrase.
            while let Some((before, rest)) = line.split_once(first)
                && let Some((_, after)) = rest.split_once(last).filter(|(between, _)| !between.contains('"'))
            {
                line = [before, new, after].concat().into();
            }
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sentences_of_the_node_are_changed() {
        let cause =
            r#""cause":"no; on that machine, type 'warren allow X files', or configure --allow-files"}"#;
        assert_eq!(
            for_page(&format!(r#"{{"event":"file",{cause}"#)),
            r#"{"event":"file","cause":"no; its user can give you the permission to send files"}"#
        );
        let message = format!(r#"{{"event":"message",{cause}"#);
        assert_eq!(for_page(&message), message);
        let named = r#"{"event":"file","name":"the DHT (","cause":"--mainline)"}"#;
        assert_eq!(for_page(named), named);
    }

    #[test]
    fn each_phrase_is_one_that_the_node_says() {
        let sources = [
            include_str!("../../../../crates/engine/src/api/advice.rs"),
            include_str!("../../../../crates/engine/src/contacts.rs"),
            include_str!("../../../../crates/peers/src/meeting/obstacle.rs"),
            include_str!("../../../../crates/engine/src/node/contacts.rs"),
            include_str!("../../../../crates/engine/src/node/meeting.rs"),
            include_str!("../../../../crates/engine/src/node/pairing.rs"),
            include_str!("../../../../crates/engine/src/node/rooms/pairing.rs"),
            include_str!("../../../../crates/engine/src/transfers/service.rs"),
        ];
        let lines = sources.concat();
        let all: String = lines.split("\\\n").map(str::trim_start).collect();
        for [first, last, _] in PHRASES {
            assert!(all.split_once(first).is_some_and(|(_, rest)| rest.contains(last)), "{first}");
        }
    }
}
