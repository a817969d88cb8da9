//! Rooms: named groups whose members all receive each other's messages by gossip.
//!
//! Each reader gets each author's messages in order and once, or is notified of a gap. This crate knows the history and
//! the keys of private rooms, but no connections, contacts or commands.
//!
//! - Each message travels in a signed envelope, with a timestamp from its author's `clock`. A receiver drops repeated
//!   messages with the `replay` filter, and restores each author's `order`.
//! - `members` tracks who is online. `plain` rooms use a format that other libp2p programs understand.
//! - [`Rooms`] in `service` combines these parts, and is driven by the node's event loop.
//! - The [`EventBus`] has a `queue` for each reader, and a `feed` for each room that the reader follows.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]

mod answer;
mod authors;
mod border;
mod clock;
mod delivery;
mod endings;
mod error;
mod event_bus;
mod feed;
mod filter;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod known_names;
mod lead;
pub mod limits;
mod log_page;
mod members;
mod muted;
pub mod noted_names;
mod order;
mod outbox;
mod overtaking;
mod paging;
mod plain;
mod queue;
mod replay;
mod revising;
mod search;
mod service;
mod settings;
mod start_point;
mod submission;
mod superseded;
mod unpacking;

pub use self::{
    answer::{Retained, RoomAnswer, RoomInfo},
    endings::file_after_restore,
    error::RoomError,
    event_bus::{EventBus, EventReader},
    filter::SubjectFilter,
    log_page::{LogPage, LogRequest, Repairs},
    members::{Announced, Announcer, MemberChange, Members, Sign, answer_chance},
    noted_names::NameNotes,
    paging::{Earlier, Paging},
    queue::Item,
    revising::{FoundMessage, MessageSelector, ReviseAction, ReviseRequest, parse_id},
    search::{Bookmark, Search},
    service::{
        Arrival, Context, Intent, Outcome, Progress, Rooms, StreamResult,
        bridge::{Bridge, BridgedMessage, FarEnd, Read},
        large::{Claim, Reference, Referrer},
        membership::roster_editor::CodeRequest,
    },
    settings::Settings,
    start_point::Start,
    submission::{AnswerMode, IfAlone, SendMode, Submission},
};
