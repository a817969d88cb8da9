//! Tells the user what a search waits for, or why it has failed.

use warren_engine::api::{Candidate, Exclusion, Presence};
use warren_model::label;
use warren_rooms::Announced;
use warren_tunnels::Reason;

use super::{Device, Goal, Pool, State, lacks_runner, profile_of};

/// Maximum number of devices that a message lists.
const LISTED_DEVICES: usize = 20;

impl Pool {
    /// Completes the sentence "waiting for ...".
    pub(in super::super) fn describe_wait(&self) -> String {
        let noun = if self.is_exec() { "board" } else { "device" };
        let is_queued = self.any(|state| matches!(state, State::Queued | State::Drained));
        let mut text = if is_queued { format!("a free {noun}") } else { format!("a {noun} to answer") };
        for heading in ["busy", "held", "drained", "no runner", "no answer"] {
            let devices = self.devices.iter().filter(|device| self.heading_of(device) == Some(heading));
            let name_of = |Device { candidate, .. }: &Device| match caller_of(candidate) {
                Some(holder) if heading == "held" => format!("{} by {holder}", candidate.name),
                _ => candidate.name.clone(),
            };
            let mut names: Vec<String> = devices.map(name_of).collect();
            if names.is_empty() {
                continue;
            }
            names.sort_unstable();
            let listed: Vec<&str> = names.iter().take(LISTED_DEVICES).map(String::as_str).collect();
            text += &format!("; {heading}: {}", label::list(&listed, names.len()));
            if heading == "held" {
                text += " ('warren release' on a board ends its hold)";
            }
        }
        text
    }

    /// Returns the names of the devices that may be boards, but have neither answered nor ever announced themselves.
    pub(in super::super) fn unknown_names(&self) -> impl Iterator<Item = &str> {
        let is_unknown = |Device { candidate, state, .. }: &&Device| {
            candidate.announced == Announced::Nothing
                && candidate.exclusion.is_none()
                && matches!(
                    state,
                    State::Unasked
                        | State::Asked
                        | State::Failed(Reason::TimedOut | Reason::Unreachable | Reason::Lost)
                )
        };
        self.devices.iter().filter(is_unknown).map(|device| device.candidate.name.as_str())
    }

    /// Says why no device can help.
    pub(super) fn explain(&self) -> String {
        let mut text = match self.wanted.goal {
            _ if self.wanted.hold.is_some() => "the board of this 'warren hold' cannot be used".to_owned(),
            Goal::Hold => "no board can be held".to_owned(),
            _ if self.is_exec() => "no board can run this program".to_owned(),
            _ => format!("no device serves '{}'", self.wanted.service),
        };
        if !self.wanted.tags.is_empty() {
            text += &format!(" (needed tags: {})", self.wanted.tags.join(" "));
        }
        if self.devices.is_empty() {
            text += "; this node knows no other device";
        }
        let mut lines: Vec<String> = self.devices.iter().map(|device| self.explain_device(device)).collect();
        lines.sort_unstable();
        for line in lines.iter().take(LISTED_DEVICES) {
            text = text + "\n" + line;
        }
        if lines.len() > LISTED_DEVICES {
            text += &format!("\nand {} more, which 'warren devices' lists", lines.len() - LISTED_DEVICES);
        }
        text
    }

    /// Returns the word under which a wait lists a device, if the search waits for that device.
    fn heading_of(&self, Device { candidate, state, .. }: &Device) -> Option<&'static str> {
        let is_held =
            self.wanted.hold.is_none() && profile_of(candidate).is_some_and(|profile| profile.is_held);
        match state {
            State::Queued if is_held => Some("held"),
            State::Queued => Some("busy"),
            State::Drained => Some("drained"),
            _ if !self.is_exec() || !self.is_expected_board(candidate) => None,
            _ if lacks_runner(candidate) => Some("no runner"),
            State::Asked | State::Failed(Reason::TimedOut | Reason::Unreachable | Reason::Lost) => {
                Some("no answer")
            }
            State::Unasked if candidate.presence != Presence::Expected => Some("no answer"),
            _ => None,
        }
    }

    fn explain_device(&self, Device { candidate, state, .. }: &Device) -> String {
        let why = match (state, &candidate.announced) {
            _ if candidate.exclusion == Some(Exclusion::Excepted) => "is excluded",
            _ if candidate.exclusion == Some(Exclusion::Ephemeral) => {
                "is an ephemeral member, and gets a job only if --on names it"
            }
            (State::Mismatched(tags), _) => {
                let missing = self.missing_tag(tags).unwrap_or_default();
                &format!(
                    "has no tag {missing}, only: {}",
                    if tags.is_empty() { "none".into() } else { tags.join(" ") }
                )
            }
            (State::Drained, _) => "is drained; 'warren drain --undo' there ends that",
            (State::Unholdable, _) => "cannot be held; it needs warren 0.7 or later",
            (State::HoldEnded, _) => "is not held for this command any more, and others may have used it",
            (State::Failed(Reason::Unsupported), _)
            | (State::Failed(Reason::Denied), Announced::NoProfile) => {
                "runs a warren that is too old, or was built without exec"
            }
            (State::Failed(Reason::Denied), _) if !self.is_exec() => "does not serve it to this node",
            (State::Failed(Reason::Denied), _) if lacks_runner(candidate) => {
                "runs no jobs for this node, because it has no runner; start 'warren runner' there"
            }
            (State::Failed(Reason::Denied), Announced::Profile(profile)) if profile.is_board => {
                "runs no jobs for this node, only for others; it needs 'warren allow ... exec', or this node was removed"
            }
            (State::Failed(Reason::Denied), Announced::Profile(profile)) if !profile.tags.is_empty() => {
                "runs no jobs for this node; it needs 'warren allow ... exec', and with --no-runner a runner"
            }
            (State::Failed(Reason::Denied), _) => {
                "runs no jobs for this node; it needs the full build of warren, 'warren allow ... exec', \
                 and with --no-runner a runner; or this node's invitation was revoked"
            }
            (State::Failed(Reason::Expired), _) => "refuses this node, whose permission there has expired",
            (State::Failed(Reason::Lost), _) => "has closed the connection; its log may say why",
            _ if candidate.presence == Presence::Expected => "does not answer",
            _ => "is offline",
        };
        format!("{} {why}", candidate.name)
    }
}

/// Returns the name or the peer ID of the peer that a device has announced to work for.
fn caller_of(candidate: &Candidate) -> Option<String> {
    candidate.caller_name.clone().or_else(|| Some(label::short(&profile_of(candidate)?.caller?)))
}
