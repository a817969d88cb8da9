//! Erases the data that nothing refers to, in formats whose tables point at their data.

use std::ops::Range;

/// Maximum number of entries in each list, which then takes 1 MiB on a router. An entry for each frame of three
/// tracks would reach it after 24 minutes, which do not fit into an attachment.
const MAX_RANGES: usize = 128 * 1024;

/// How often the kept parts may cover the file. An animated photo uses its first frame twice.
const MAX_USES: usize = 2;

/// The areas of a file that hold data, and the parts of them that stay.
pub(super) struct Kept {
    /// In the order of the file.
    areas: Vec<Range<usize>>,
    parts: Vec<Range<usize>>,
    /// How many more bytes may be kept. It bounds the work for tables that name the same bytes again and again.
    budget: usize,
}

impl Kept {
    pub(super) fn new(file_bytes: usize) -> Self {
        Kept { areas: Vec::new(), parts: Vec::new(), budget: file_bytes.saturating_mul(MAX_USES) }
    }

    /// Adds an area, which must lie behind all earlier ones.
    pub(super) fn add_area(&mut self, area: Range<usize>) -> Option<()> {
        self.areas.push(area);
        (self.areas.len() <= MAX_RANGES).then_some(())
    }

    pub(super) fn is_in_area(&self, part: &Range<usize>) -> bool {
        let index = self.areas.partition_point(|area| area.end < part.end);
        self.areas.get(index).is_some_and(|area| area.start <= part.start)
    }

    /// Keeps a part, which must lie within an area.
    pub(super) fn add(&mut self, part: Range<usize>) -> Option<()> {
        self.budget = self.budget.checked_sub(part.len().max(1))?;
        match self.parts.last_mut() {
            _ if part.is_empty() => {}
            Some(last) if last.end == part.start => last.end = part.end,
            _ => self.parts.push(part),
        }
        (self.parts.len() <= MAX_RANGES).then_some(())
    }

    /// Fills the rest of the areas with zeros. Fails if a part is outside them.
    pub(super) fn erase_rest(mut self, bytes: &mut [u8]) -> Option<()> {
        self.parts.sort_unstable_by_key(|part| part.start);
        let mut parts = self.parts.into_iter().peekable();
        for area in self.areas {
            let mut at = area.start;
            while let Some(part) = parts.next_if(|part| area.start <= part.start && part.end <= area.end) {
                bytes.get_mut(at..part.start.max(at))?.fill(0);
                at = at.max(part.end);
            }
            bytes.get_mut(at..area.end)?.fill(0);
        }
        parts.next().is_none().then_some(())
    }
}
