//! `--mqtt-site`: translates between the topics of a leaf's clients and the subjects of its room.
//!
//! A leaf may publish only under its own name, and receives messages under `to/NAME/` and `all/`. These three
//! prefixes are the scopes of subjects. With this translation, devices at the leaf can keep their usual
//! topics:
//!
//! ```text
//! topic ──▶ NAME/topic          NAME/topic, to/NAME/topic, all/topic ──▶ topic
//! ```
//! Sessions, retained messages, wills and the ACL all use the clients' topics, so the clients see one
//! ordinary broker.

use warren_model::{leaf, series::Value};

use crate::packet::{self, Properties};

/// The translation for the leaf with this name.
#[derive(Clone, Copy)]
pub(crate) struct Site<'a>(pub &'a str);

impl Site<'_> {
    /// Returns the subject under which a client's message is published.
    pub(crate) fn subject(self, topic: &str) -> String {
        format!("{}/{topic}", self.0)
    }

    /// Returns the properties of a client's message for the room. Its response topic becomes a subject that
    /// leads back here.
    pub(crate) fn properties_for_room(self, properties: &[u8]) -> Vec<u8> {
        let response = Properties(properties).response_topic();
        let response = response.map(|topic| format!("{}/{topic}", leaf::scope_to(self.0)));
        with_response_topic(properties, response.as_deref())
    }

    /// Returns the properties of a room's message for clients. The leaf's name is removed from a command's
    /// response topic, and is added again when the response is published. For a message from this leaf, this
    /// undoes [`Self::properties_for_room`].
    pub(crate) fn properties_for_clients(self, value: &Value<'_>) -> Vec<u8> {
        // `is_downward` is true for a command, and `scope_to` returns `to/NAME`.
        let scope = if leaf::is_downward(value.subject) { self.0.into() } else { leaf::scope_to(self.0) };
        let response = Properties(value.properties).response_topic();
        let response =
            response.map(|subject| if leaf::scope(subject) == scope { topic(subject) } else { subject });
        with_response_topic(value.properties, response)
    }
}

/// Returns the topic under which clients get a subject. That does not depend on the leaf's name, which may
/// have changed.
pub(crate) fn topic(subject: &str) -> &str {
    let rest = subject[leaf::scope(subject).len()..].strip_prefix('/');
    rest.filter(|rest| !rest.is_empty()).unwrap_or(subject)
}

fn with_response_topic(properties: &[u8], topic: Option<&str>) -> Vec<u8> {
    let mut out = Vec::new();
    Properties(properties).write_without(packet::RESPONSE_TOPIC, &mut out);
    if let Some(topic) = topic {
        packet::write_text_property(&mut out, packet::RESPONSE_TOPIC, &[topic]);
    }
    out
}
