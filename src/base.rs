//! What all other folders build on: the shared nouns, files, threads, rates, text input, and what is particular to Linux.
//!
//! It uses no other folder, and opens no connection.

pub(crate) mod accounts;
pub(crate) mod backoff;
pub(crate) mod base64;
pub(crate) mod bell;
pub(crate) mod delay;
pub(crate) mod descriptors;
pub(crate) mod errands;
pub(crate) mod error_stream;
pub(crate) mod faults;
pub(crate) mod features;
pub(crate) mod files;
pub(crate) mod flat;
pub(crate) mod hash;
pub(crate) mod identity;
pub(crate) mod limits;
pub(crate) mod logs;
pub(crate) mod memory;
pub(crate) mod metrics;
pub(crate) mod model;
pub(crate) mod mutex;
pub(crate) mod on_thread;
pub(crate) mod protobuf;
pub(crate) mod random;
pub(crate) mod rate_limit;
pub(crate) mod scan;
pub(crate) mod signals;
pub(crate) mod standard_streams;
pub(crate) mod store;
pub(crate) mod task;
pub(crate) mod text_input;
pub(crate) mod timeout;
