//! Limits of 0.2 that have successors.

use std::time::Duration;

use crate::{
    engine::{
        limits::LARGE_BYTES,
        rooms::limits::{ORDER_AUTHORS, ORDER_BYTES, ORDER_PATIENCE},
    },
    net::discovery::kademlia::limits::{DHT_PROVIDERS_PER_KEY, DHT_QUERIES},
};

/// Authors of a room whose messages are put in order.
pub const MQTT_SERIES: usize = ORDER_AUTHORS;

/// Series of one author among those: a new one replaces the last.
pub const MQTT_SERIES_PER_AUTHOR: usize = 1;

/// How long messages wait for an earlier one.
pub const MQTT_GAP: Duration = ORDER_PATIENCE;

/// Bytes of the messages that may wait so, at least.
pub const MQTT_HELD_BYTES: usize = ORDER_BYTES;

/// Bytes of a PUBLISH that is skipped without a disconnect, at least.
pub const MQTT_SKIPPED_BYTES: usize = LARGE_BYTES;

/// How long an envelope of the MQTT server waits for further messages.
pub const MQTT_LINGER: Duration = Duration::ZERO;

/// Providers that `discovery::kad::Behaviour` remembers while lookups run. Unit: peers, 39 bytes each.
pub const DHT_FOUND: usize = DHT_QUERIES * DHT_PROVIDERS_PER_KEY;

/// The longest `--keep` of 0.2 and 0.3.
pub const HISTORY_AGE_MOST: Duration = Duration::from_secs(30 * 24 * 60 * 60);
