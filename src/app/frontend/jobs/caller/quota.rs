//! Finds out whether a relay's quota is the reason for a slow upload.

use crate::{
    app::frontend::{ctl::any::ask_node, json::Reading},
    base::faults::Kind,
};

/// Returns a sentence with the cause and the remedy, if a relay throttles the connection to `peer`. `control` is
/// the value of `--control`.
pub(super) fn throttling(control: Option<String>, peer: &str) -> Option<String> {
    let peers = ask_node(control.clone(), "peers").ok()?;
    let board = peers.list("peers").iter().find(|entry| entry.text("peerId") == peer)?;
    if board.text("path") != "relayed" {
        return None;
    }
    let addresses = board.texts("addrs");
    let status = ask_node(control, "status").ok()?;
    for fault in status.list("faults") {
        if fault.text("kind") == Kind::OverBudget.word()
            && let Some(relay) = fault.text("subject").strip_prefix("relay ")
            && addresses.iter().any(|address| address.contains(&format!("/p2p/{relay}/")))
        {
            return Some(fault.text("message").into());
        }
    }
    None
}
