//! The lowest layer of the main crate: shared data types, node identities, logging and metrics.
//!
//! This layer depends on no other layer and opens no connections. The modules that the network crates also
//! need live in `warren-base`, and are re-exported here under the same names.

pub(crate) mod clocks;
pub(crate) mod derivation;
pub(crate) mod error_stream;
pub(crate) mod features;
pub(crate) mod files;
pub(crate) mod identity;
pub(crate) mod limits;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod model;
pub(crate) mod scan;
pub(crate) mod signals;
pub(crate) mod spawn;
pub(crate) mod standard_streams;

pub(crate) use warren_base::{
    accounts, backoff, base64, bell, delay, descriptors, errands, faults, flat, hash, memory, mutex,
    on_thread, protobuf, random, rate_limit, store, task, text_input, timeout,
};

/// Creates the list of a node's faults, which are the problems that it currently reports. The list hides the
/// secrets of invitations, since an error may quote one, and peers that monitor the node see the list.
pub(crate) fn fault_list() -> faults::FaultList {
    faults::FaultList::redacting(model::redaction::hide_secrets)
}
