//! How gossipsub is set up: as upstream has it, but for a message ID that is the hash of the data, and for what studies
//! sweep over.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use libp2p::gossipsub::{
    Config, ConfigBuilder, DataTransform, IdentityTransform, Message, RawMessage, TopicHash, ValidationMode,
};
use sha2::{Digest, Sha256};

static COPIES: AtomicUsize = AtomicUsize::new(0);

/// Changes nothing, and counts the messages that arrive: gossipsub transforms each before it looks for a duplicate.
#[derive(Clone, Default)]
pub(crate) struct Counter;

impl Counter {
    pub(crate) fn copies() -> usize {
        COPIES.load(Ordering::Relaxed)
    }
}

impl DataTransform for Counter {
    fn inbound_transform(&self, message: RawMessage) -> io::Result<Message> {
        COPIES.fetch_add(1, Ordering::Relaxed);
        IdentityTransform.inbound_transform(message)
    }

    fn outbound_transform(&self, _: &TopicHash, data: Vec<u8>) -> io::Result<Vec<u8>> {
        Ok(data)
    }
}

/// What is done about the signatures of messages. They are made in either case.
#[derive(Clone, Copy)]
pub(crate) enum Validation {
    /// A message without an author, a number and a good signature is refused.
    Strict,
    /// Nothing is looked at.
    None,
    /// A message with any of these is refused.
    Unsigned,
}

impl std::str::FromStr for Validation {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word {
            "strict" => Ok(Validation::Strict),
            "none" => Ok(Validation::None),
            other => Err(format!("`{other}` is no validation: use strict or none")),
        }
    }
}

/// `fan_out` is D, 2 to 32 or 0 for an empty mesh; with it go the least and the most peers of a mesh and how many of them
/// the node dialled itself, in the proportion that they have in upstream's choice for 6 (5, 12 and 2).
///
/// With `own_ids` the ID of a message is upstream's, of author and number. All unsigned messages then have the same.
pub(crate) fn config(fan_out: usize, validation: Validation, own_ids: bool) -> Result<Config> {
    ensure!(matches!(fan_out, 0 | 2..=32), "--fan-out is 0 or 2 to 32, not {fan_out}");
    let mode = match validation {
        Validation::Strict => ValidationMode::Strict,
        Validation::None => ValidationMode::None,
        Validation::Unsigned => ValidationMode::Anonymous,
    };
    let mut config = ConfigBuilder::default();
    config
        .validation_mode(mode)
        .mesh_n(fan_out)
        .mesh_n_low(fan_out.saturating_sub(1))
        .mesh_n_high(2 * fan_out)
        .mesh_outbound_min((fan_out / 2).min(2));
    // warren's rooms name a message by its hash.
    if !own_ids {
        config.message_id_fn(|message| Sha256::digest(&message.data).to_vec().into());
    }
    Ok(config.build()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fan_out_of_6_is_upstreams_own() {
        let (ours, upstream) = (config(6, Validation::Strict, false).expect("valid"), Config::default());
        let mesh = |config: &Config| {
            (config.mesh_n_low(), config.mesh_n(), config.mesh_n_high(), config.mesh_outbound_min())
        };
        assert_eq!(mesh(&ours), mesh(&upstream));
    }

    #[test]
    fn gossipsub_takes_every_fan_out_that_is_allowed() {
        for fan_out in (2..=32).chain([0]) {
            let config = config(fan_out, Validation::None, false).expect("gossipsub takes it");
            assert_eq!((config.mesh_n(), config.mesh_n_high()), (fan_out, 2 * fan_out));
        }
        let error = config(1, Validation::Strict, false).expect_err("too few");
        assert_eq!(error.to_string(), "--fan-out is 0 or 2 to 32, not 1");
        let error = "loose".parse::<Validation>().err().expect("no such thing");
        assert_eq!(error, "`loose` is no validation: use strict or none");
    }
}
