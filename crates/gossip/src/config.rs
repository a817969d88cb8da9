//! The settings that a user may choose, their validation, and the limits that follow from them.

use std::ops::RangeInclusive;

use crate::limits;

/// Allowed maximum sizes of an RPC. The smallest leaves room for the router's own control RPCs, and the
/// largest is what go-libp2p accepts.
const RPC_BYTES: RangeInclusive<usize> = 32 * 1024..=1024 * 1024;

/// Allowed values of D_high, the size above which a mesh is pruned. A mesh grows until it has `MESH_DIALLED`
/// peers that this node has dialled and `MESH_SOURCES` peers that forward messages, so with a lower value it
/// could be pruned and refilled for ever.
const MESH_HIGH: RangeInclusive<usize> = limits::MESH_SOURCES + limits::MESH_DIALLED..=64;

/// Maximum size of the message cache. Each lookup is a linear search.
const MAX_CACHE_BYTES: usize = 16 * 1024 * 1024;

/// Number of messages of the largest size that the cache has room for. A peer's queue has room for as many
/// from each origin: this node, each peer whose messages it forwards, and the answers to requests.
const LARGE_MESSAGES: usize = 4;

const _: () = assert!(LARGE_MESSAGES * limits::GOSSIP_RPC_BYTES <= limits::FORWARD_BYTES);
const _: () = assert!(LARGE_MESSAGES * limits::GOSSIP_RPC_BYTES <= limits::ANSWER_BYTES);
const _: () = assert!(limits::STREAM_WRITE < *RPC_BYTES.start());

/// Settings for a [`Router`](crate::Router) or a [`Behaviour`](crate::Behaviour).
///
/// The values are checked when the router or the behaviour is built.
///
/// ```
/// use warren_gossip::Config;
///
/// let behaviour = Config::default().max_topics(200).signed(true).build_behaviour()?;
/// # Ok::<(), warren_gossip::ConfigError>(())
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Config {
    pub(crate) max_topics: usize,
    /// D, D_low and D_high, in the order of [`limits::MESH`].
    pub(crate) mesh_sizes: [usize; 3],
    pub(crate) is_signed: bool,
    max_rpc_bytes: usize,
    pub(crate) cache_bytes: usize,
}

/// A value of a [`Config`] that is out of range. The message quotes the value and the allowed range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {setting} ({value}): expected {expected}")]
pub struct ConfigError {
    setting: &'static str,
    value: String,
    expected: String,
}

/// The limits of one router that depend on its [`Config`].
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// Number of topics that a peer is assumed to have at most. The limit on how often a peer may subscribe
    /// and unsubscribe is derived from it.
    pub(crate) peer_topics: usize,
    /// Number of a peer's subscriptions that are remembered for topics that this node has not joined.
    pub(crate) other_topics: usize,
    /// Size of the largest RPC that is accepted. Replaces [`limits::GOSSIP_RPC_BYTES`].
    pub(crate) rpc_bytes: usize,
    /// Bytes of control messages that may wait for a peer. Replaces [`limits::CONTROL_BYTES`].
    pub(crate) control_bytes: usize,
    /// Bytes of requested messages that may wait for a peer. Replaces [`limits::ANSWER_BYTES`].
    pub(crate) answer_bytes: usize,
    /// Limit of one peer's whole queue. Replaces [`limits::QUEUE_BYTES`].
    pub(crate) queue_bytes: usize,
    /// The part of `queue_bytes` that is reserved for each origin of messages.
    share_bytes: usize,
}

impl Bounds {
    /// Returns these limits for meshes of at most `high` peers.
    pub(crate) fn with_mesh_high(self, high: usize) -> Self {
        // `queue_bytes` has `high + 2` shares: one for each peer of a full mesh, one for this node's own
        // messages, and one for answers.
        Bounds { queue_bytes: ((high + 2) * self.share_bytes).max(limits::QUEUE_BYTES), ..self }
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            max_topics: limits::TOPICS,
            mesh_sizes: limits::MESH,
            is_signed: false,
            max_rpc_bytes: limits::GOSSIP_RPC_BYTES,
            cache_bytes: limits::STORE_BYTES,
        }
    }
}

impl Config {
    /// Sets how many topics can be joined at once, from 1 to 1,024. The default is 64.
    pub fn max_topics(self, max_topics: usize) -> Self {
        Config { max_topics, ..self }
    }

    /// Sets the sizes of each topic's mesh, which gossipsub calls D_low, D and D_high. The defaults are 4, 5
    /// and 8.
    ///
    /// A mesh with fewer than `low` peers is filled up to `target`, and a mesh with more than `high` peers is
    /// pruned to `target`. The values must satisfy `1 <= low <= target <= high`. Also, `target` must be at
    /// least 2, and `high` from 5 to 64.
    pub fn mesh_sizes(self, low: usize, target: usize, high: usize) -> Self {
        Config { mesh_sizes: [target, low, high], ..self }
    }

    /// Sets whether messages have an author and a signature. The default is `false`.
    ///
    /// `true` is the pubsub policy StrictSign. The router neither makes nor verifies signatures: the caller
    /// does, as described at [`RawMessage`](crate::RawMessage). `false` is StrictNoSign: the router drops a
    /// message that has any field besides data and topic, and penalises the peer that sent it. All peers need
    /// the same policy.
    pub fn signed(self, is_signed: bool) -> Self {
        Config { is_signed, ..self }
    }

    /// Sets the size of the largest RPC that is accepted, from 32 KiB to 1 MiB. The default is 64 KiB.
    ///
    /// This limits the size of a received message: its fields, and up to 24 bytes of framing. A larger
    /// message is dropped, so all peers need the same value. [`Router::publish`](crate::Router::publish) does
    /// not check the size.
    ///
    /// A value above 256 KiB also needs a larger [cache](Self::cache_bytes). The memory that a slow peer's
    /// queue may take grows in proportion to the value.
    pub fn max_rpc_bytes(self, max_rpc_bytes: usize) -> Self {
        Config { max_rpc_bytes, ..self }
    }

    /// Sets the size of the message cache, from four times the [largest RPC](Self::max_rpc_bytes) to 16 MiB.
    /// The default is 1 MiB.
    ///
    /// The cache holds the latest messages of all topics for about two minutes, for peers that have missed
    /// one. Each message counts 128 bytes more than its encoding.
    pub fn cache_bytes(self, cache_bytes: usize) -> Self {
        Config { cache_bytes, ..self }
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        check_range("max_topics", self.max_topics, 1..=limits::MAX_TOPICS)?;
        check_range("max_rpc_bytes", self.max_rpc_bytes, RPC_BYTES)?;
        check_range("cache_bytes", self.cache_bytes, LARGE_MESSAGES * self.max_rpc_bytes..=MAX_CACHE_BYTES)
            .map_err(|error| {
            let expected =
                format!("{}, which is at least {LARGE_MESSAGES} times max_rpc_bytes", error.expected);
            ConfigError { expected, ..error }
        })?;
        let [target, low, high] = self.mesh_sizes;
        let is_low_valid = (1..=target).contains(&low);
        let is_target_valid = (2..=high).contains(&target);
        if is_low_valid && is_target_valid && MESH_HIGH.contains(&high) {
            return Ok(());
        }
        let (min_high, max_high) = MESH_HIGH.into_inner();
        Err(ConfigError {
            setting: "mesh_sizes",
            value: format!("low {low}, target {target}, high {high}"),
            expected: format!(
                "1 <= low <= target <= high, target >= 2, and high from {min_high} to {max_high}"
            ),
        })
    }

    /// Computes the limits that depend on the settings. Those that are derived never fall below their
    /// defaults.
    pub(crate) fn bounds(&self) -> Bounds {
        let peer_topics = self.max_topics.max(limits::TOPICS);
        let large_bytes = LARGE_MESSAGES * self.max_rpc_bytes;
        let [_, _, high] = self.mesh_sizes;
        let bounds = Bounds {
            peer_topics,
            other_topics: self.max_topics.max(limits::PEER_IDS),
            rpc_bytes: self.max_rpc_bytes,
            // A new connection gets a subscription and a GRAFT for each topic at once.
            control_bytes: peer_topics * (limits::CONTROL_BYTES / limits::TOPICS),
            answer_bytes: large_bytes.max(limits::ANSWER_BYTES),
            queue_bytes: limits::QUEUE_BYTES,
            share_bytes: large_bytes.max(limits::FORWARD_BYTES),
        };
        bounds.with_mesh_high(high)
    }
}

fn check_range(setting: &'static str, value: usize, range: RangeInclusive<usize>) -> Result<(), ConfigError> {
    if range.contains(&value) {
        return Ok(());
    }
    let expected = format!("{} to {}", range.start(), range.end());
    Err(ConfigError { setting, value: value.to_string(), expected })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(config: Config) -> String {
        config.build_behaviour().err().expect("an error").to_string()
    }

    #[test]
    fn the_defaults_are_the_constant_limits() {
        assert_eq!(Config::default().validate(), Ok(()));
        let bounds = Config::default().bounds();
        assert_eq!(bounds.peer_topics, limits::TOPICS);
        assert_eq!(bounds.other_topics, limits::PEER_IDS);
        assert_eq!(bounds.rpc_bytes, limits::GOSSIP_RPC_BYTES);
        assert_eq!(bounds.control_bytes, limits::CONTROL_BYTES);
        assert_eq!(bounds.answer_bytes, limits::ANSWER_BYTES);
        assert_eq!(bounds.queue_bytes, limits::QUEUE_BYTES);
    }

    #[test]
    fn an_error_quotes_the_value_and_the_range() {
        assert_eq!(error(Config::default().max_topics(0)), "invalid max_topics (0): expected 1 to 1024");
        assert_eq!(
            error(Config::default().max_rpc_bytes(1000)),
            "invalid max_rpc_bytes (1000): expected 32768 to 1048576"
        );
        assert_eq!(
            error(Config::default().max_rpc_bytes(1024 * 1024)),
            "invalid cache_bytes (1048576): expected 4194304 to 16777216, which is at least 4 times max_rpc_bytes"
        );
        for (low, target, high) in [(0, 5, 8), (6, 5, 8), (4, 9, 8), (1, 1, 8), (2, 3, 4), (4, 5, 65)] {
            let text = error(Config::default().mesh_sizes(low, target, high));
            assert!(text.contains(&format!("(low {low}, target {target}, high {high})")), "{text}");
        }
    }

    #[test]
    fn extreme_values_are_errors() {
        for value in [0, usize::MAX] {
            for config in [
                Config::default().max_topics(value),
                Config::default().mesh_sizes(value, value, value),
                Config::default().max_rpc_bytes(value),
                Config::default().cache_bytes(value),
            ] {
                assert!(error(config).contains(&value.to_string()));
            }
        }
    }
}
