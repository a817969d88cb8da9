//! Constants of `warren::limits` that release 0.2 exported and the node no longer uses.
//!
//! Where another limit has taken over the job of a constant, the constant has that limit's value.

use std::time::Duration;

use crate::{
    engine::{
        limits::LARGE_BYTES,
        rooms::limits::{ORDER_AUTHORS, ORDER_BYTES, ORDER_PATIENCE},
    },
    net::discovery::kademlia::limits::{DHT_PROVIDERS_PER_KEY, DHT_QUERIES},
};

/// Maximum number of authors in a room whose messages are put in order.
pub const MQTT_SERIES: usize = ORDER_AUTHORS;

/// Maximum number of message series (numbered sequences of MQTT messages) tracked for one author. A new
/// series replaces the previous one.
pub const MQTT_SERIES_PER_AUTHOR: usize = 1;

/// How long messages wait for an earlier one.
pub const MQTT_GAP: Duration = ORDER_PATIENCE;

/// Lower bound on the bytes of messages that may wait for an earlier one.
pub const MQTT_HELD_BYTES: usize = ORDER_BYTES;

/// Lower bound on the size of an MQTT PUBLISH packet that can be skipped without disconnecting the client.
pub const MQTT_SKIPPED_BYTES: usize = LARGE_BYTES;

/// How long the MQTT server waits for further messages to add to a batch.
pub const MQTT_LINGER: Duration = Duration::ZERO;

/// Maximum number of providers that `discovery::kad::Behaviour` remembers while lookups run, at 39 bytes each.
pub const DHT_FOUND: usize = DHT_QUERIES * DHT_PROVIDERS_PER_KEY;

/// The longest `--keep` of 0.2 and 0.3, which is the time for which a node keeps messages.
pub const HISTORY_AGE_MOST: Duration = Duration::from_secs(30 * 24 * 60 * 60);
