//! What is simulated.

use std::str::FromStr;

use warren::internal::limits;

use super::queue::Micros;

/// Times in microseconds.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    /// One way: mean and standard deviation.
    pub(crate) delay: Micros,
    pub(crate) jitter: Micros,
    /// Of packets: 0..1.
    pub(crate) loss: f64,
    /// A lost packet is repeated as late as by TCP, and otherwise as by QUIC.
    pub(crate) is_tcp: bool,
    /// What a node can send, in Mbit/s; 0: everything at once.
    pub(crate) uplink: f64,
    /// How long a node works on a message that is new to it; meanwhile others wait.
    pub(crate) work: Micros,
    /// Nodes that talk, how often each does, and bytes of a text.
    pub(crate) talkers: usize,
    pub(crate) rate: f64,
    pub(crate) size: usize,
    /// Before texts are counted, and while they are.
    pub(crate) warmup: Micros,
    pub(crate) duration: Micros,
    /// Nodes that join, a second: after the warm-up, or, if `form`, the room's own from the start.
    pub(crate) joins: f64,
    pub(crate) form: bool,
    /// Bootstrap nodes.
    pub(crate) hubs: usize,
    /// gossipsub's D.
    pub(crate) fan_out: usize,
    pub(crate) links: Bounds,
    pub(crate) seed: u64,
}

/// How many connections a node keeps: above `low` it closes those that it began and that are in no mesh, above `high`
/// others as well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) low: usize,
    pub(crate) high: usize,
}

/// warren's own.
impl Default for Bounds {
    fn default() -> Self {
        Bounds { low: limits::ROOM_LINKS, high: limits::CONNECTIONS_HIGH }
    }
}

impl FromStr for Bounds {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let bounds =
            word.split_once("..").and_then(|(low, high)| Some((low.parse().ok()?, high.parse().ok()?)));
        match bounds {
            Some((low, high)) if 1 <= low && low < high && high < limits::CONNECTIONS as usize => {
                Ok(Bounds { low, high })
            }
            _ => Err(format!(
                "`{word}` are no bounds: write 12..16, the second greater than the first and less than {}",
                limits::CONNECTIONS
            )),
        }
    }
}

impl Plan {
    /// Sizes of a mesh as in [`limits::MESH`]: from one peer less than the fan-out to three more.
    pub(crate) fn mesh_sizes(&self) -> [usize; 3] {
        [self.fan_out, self.fan_out - 1, self.fan_out + 3]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meshes_have_warrens_sizes() {
        assert_eq!(super::super::tests::plan(10, 1).mesh_sizes(), limits::MESH);
    }

    #[test]
    fn bounds_are_two_numbers_in_order() {
        assert_eq!("12..16".parse(), Ok(Bounds { low: 12, high: 16 }));
        for word in ["", "12", "16..12", "0..9", "5..5", "12..100", "-1..4", "a..b"] {
            let error = word.parse::<Bounds>().expect_err(word);
            assert!(error.contains(&format!("`{word}`")), "{error}");
        }
        let Bounds { low, high } = Bounds::default();
        assert_eq!((low, high), (limits::ROOM_LINKS, limits::CONNECTIONS_HIGH));
    }
}
