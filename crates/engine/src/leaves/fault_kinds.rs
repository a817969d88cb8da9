//! The kinds of a leaf's active faults, which the leaf reports to its hub.

use warren_base::faults::Kind;

use super::wire::FaultReport;

/// A bit set of fault kinds, small enough for a hub to keep one for each leaf.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FaultKinds(u32);

const _: () = assert!(Kind::ALL.len() <= u32::BITS as usize);

impl FaultKinds {
    /// Returns the set of the kinds for which `is_active` holds.
    pub(super) fn select(is_active: impl Fn(Kind) -> bool) -> Self {
        FaultKinds(Kind::ALL.into_iter().filter(|kind| is_active(*kind)).map(bit).sum())
    }

    /// Reads a leaf's report, and ignores the kinds of later versions.
    pub(super) fn from_report(report: &FaultReport) -> Self {
        FaultKinds::select(|kind| report.kinds.iter().any(|word| word == kind.word()))
    }

    pub(super) fn to_report(self) -> FaultReport {
        FaultReport { kinds: self.iter().map(|kind| kind.word().into()).collect() }
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the kinds, the most severe first.
    pub(super) fn iter(self) -> impl Iterator<Item = Kind> {
        Kind::ALL.into_iter().filter(move |kind| self.0 & bit(*kind) != 0)
    }
}

fn bit(kind: Kind) -> u32 {
    1 << kind as u32
}
