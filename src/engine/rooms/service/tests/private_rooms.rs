//! The tests that need private rooms.

mod ephemeral;
mod forks;

use super::network;
