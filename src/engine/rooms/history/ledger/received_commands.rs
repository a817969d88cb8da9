//! The commands that a leaf has received, by the numbers that their authors gave them.
//!
//! A leaf's mark normally prevents repeats. But a hub that is restored from a backup fetches the later commands
//! from the members again, at offsets that the mark does not cover. A run's commands arrive in order, so the
//! latest number of each run suffices to recognise those.

/// Maximum number of remembered runs, at 14 bytes each in every commit. A member begins one at each start.
const MAX_RUNS: usize = 32;

/// Identifies a command, in whichever log it is.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct CommandId {
    /// A hash of the author and its run.
    #[prost(fixed64, tag = "1")]
    pub(crate) run: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) number: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReceivedCommands {
    /// The latest command of each run, the most recent last.
    #[prost(message, repeated, tag = "1")]
    latest: Vec<CommandId>,
}

impl ReceivedCommands {
    /// Records a command. Returns `false` if it, or a later one of its run, was received before.
    pub(crate) fn insert(&mut self, command: CommandId) -> bool {
        match self.latest.iter().position(|known| known.run == command.run) {
            Some(at) if self.latest[at].number >= command.number => return false,
            Some(at) => _ = self.latest.remove(at),
            None if self.latest.len() >= MAX_RUNS => _ = self.latest.remove(0),
            None => {}
        }
        self.latest.push(command);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_goes_on_is_remembered_while_others_pass() {
        let mut received = ReceivedCommands::default();
        for number in 0..2 * MAX_RUNS as u32 {
            assert!(received.insert(CommandId { run: 0, number }));
            assert!(received.insert(CommandId { run: 1 + u64::from(number), number: 0 }));
            assert!(!received.insert(CommandId { run: 0, number: 0 }));
        }
        assert_eq!(received.latest.len(), MAX_RUNS);
    }
}
