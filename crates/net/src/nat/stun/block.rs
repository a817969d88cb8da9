//! The block of external ports that a carrier's NAT assigns to one customer (RFC 7422, RFC 7597).
//!
//! A [survey](super::survey), which is a series of STUN requests from new sockets, estimates the block from
//! the observed ports. Hole punching then probes only the ports of the block, instead of the whole range.

use crate::nat::limits;

/// The usual lengths of the prefix before a port set ID (RFC 7597, section 5.1). 0 is a plain range.
const OFFSETS: [u8; 3] = [0, 4, 6];

/// The small set of external ports that some carrier NATs give each customer. It is a range once the bits of
/// the ports are rotated.
///
/// MAP-E (RFC 7597) scatters a customer's ports over the whole range: the first few bits of a port vary, and
/// the next bits identify the customer. Rotating the varying bits to the end makes the ports contiguous. For
/// example, the ports 0x1ab0 to 0x1abf, 0x2ab0 to 0x2abf and so on all lie between 0xab00 and 0xabff once
/// they are rotated by 4 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    /// Number of bits by which ports are rotated to the left. Less than 16.
    pub offset: u8,
    /// The lowest port after rotation.
    pub first: u16,
    /// Number of ports, from 2 to [`limits::BLOCK_PORTS`].
    pub size: u16,
    /// Whether the NAT was seen to use one port for two sockets at once. If so, mappings do not exhaust the
    /// block.
    pub reuses_ports: bool,
}

impl Block {
    /// Returns the smallest block that contains `ports`, or `None` if they are too far apart or all equal.
    ///
    /// The real block is a little larger. That does no harm, since a probe to any of its ports is equally
    /// likely to hit.
    pub fn around(ports: &[u16]) -> Option<Block> {
        let mut smallest: Option<Block> = None;
        for offset in OFFSETS {
            let rotated = ports.iter().map(|port| port.rotate_left(offset.into()));
            let first = rotated.clone().min()?;
            let size = (rotated.max()? - first).saturating_add(1);
            let is_plausible = (2..=limits::BLOCK_PORTS).contains(&size);
            if is_plausible && smallest.is_none_or(|smallest| size < smallest.size) {
                smallest = Some(Block { offset, first, size, reuses_ports: false });
            }
        }
        smallest
    }

    /// Returns the ports of the block, except the low ones that NATs do not assign.
    pub fn ports(self) -> Vec<u16> {
        let all = (0..self.size).map(|n| self.first.wrapping_add(n).rotate_right(self.offset.into()));
        all.filter(|port| *port >= limits::PUNCH_LEAST_PORT).collect()
    }

    /// Whether the real block may contain `port`: it lies within this estimate, or at most `size / 2`
    /// outside.
    pub fn is_near(self, port: u16) -> bool {
        let middle = self.first.saturating_add(self.size / 2);
        port.rotate_left(self.offset.into()).abs_diff(middle) <= self.size
    }

    /// Returns the maximum number of mappings that a survey creates. Of `n` mappings to each of two servers,
    /// `n² / size` are expected to share a port if the NAT reuses ports. So the survey needs `2 * n` mappings
    /// with `n = sqrt(SURVEY_COLLISIONS * size)`, but it takes at most half of the block.
    pub fn samples(self) -> usize {
        usize::from((2 * (limits::SURVEY_COLLISIONS * self.size).isqrt()).min(self.size / 2))
    }

    /// Returns how many mappings hole punches may hold at once. Unless the NAT reuses ports, each mapping may
    /// occupy one. Punches then get three quarters of the block, less the ports of a survey and of the node's
    /// other connections, but at least `PUNCH_BLOCK_SOCKETS`.
    pub fn spare(self) -> usize {
        if self.reuses_ports {
            return limits::PUNCH_SEARCH;
        }
        let others = self.samples() + limits::BLOCK_RESERVE;
        (usize::from(self.size) * 3 / 4).saturating_sub(others).max(limits::PUNCH_BLOCK_SOCKETS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_a_block_unless_it_is_too_wide() {
        let block = Block::around(&[20_100, 20_000, 20_239]).expect("a block");
        assert_eq!(block.ports(), (20_000..20_240).collect::<Vec<_>>());
        assert!(block.is_near(19_990) && block.is_near(20_250) && !block.is_near(21_000));
        for ports in [&[][..], &[5000, 5000], &[1024, 33_333, 65_535], &[0, 65_535]] {
            assert_eq!(Block::around(ports), None, "{ports:?}");
        }
    }

    #[test]
    fn the_scattered_ports_of_map_e_are_a_block() {
        let ports = Block::around(&[0x1ab0, 0x7ab3, 0xfabf]).expect("a block").ports();
        assert!(ports.iter().all(|port| port & 0x0ff0 == 0x0ab0));
        assert_eq!(ports.iter().filter(|port| **port >= 0x1000).count(), 240);
    }

    #[test]
    fn a_quarter_stays_free_unless_ports_are_reused() {
        for size in 32..=limits::BLOCK_PORTS {
            let block = Block { offset: 0, first: 2000, size, reuses_ports: false };
            assert!(block.samples() + block.spare() <= usize::from(size) * 3 / 4, "{size}");
        }
    }
}
