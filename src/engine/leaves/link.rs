//! One end of the link between a hub and a leaf, for as long as their stream lasts. Both ends work alike.

use std::{collections::VecDeque, mem, ops::Range, time::Instant};

use async_channel::Sender;

use super::{
    fault_kinds::FaultKinds,
    handover::{COMMANDS_PER_PROBE, Handover},
    limits,
    transit::Transit,
    wire::Frame,
};
use crate::{
    base::logs,
    base::model::{
        Subject,
        cursor::Mark,
        dating::{self, Steady, millis},
        leaf,
        limits::TEXT_BYTES,
    },
    engine::{
        api::Body,
        rooms::{Arrival, Bridge, BridgedLine, FarEnd, Progress, Read},
    },
};

pub(super) struct Link {
    pub(super) far: FarEnd,
    /// Tells this link's frames from those of an earlier stream.
    pub(super) number: u32,
    output: Sender<Box<Frame>>,
    sent: Sent,
    received: Received,
}

#[derive(Default)]
struct Sent {
    /// The offset at which to read on.
    offset: u64,
    /// Lines that are read, and wait for the window.
    unsent: VecDeque<BridgedLine>,
    /// When the `unsent` lines were read. Their ages are those of that time.
    read_at: Steady,
    /// When a hub has last sent its clock.
    clock_at: Steady,
    /// The lines that are not acknowledged.
    in_flight: VecDeque<InFlight>,
    /// A client waits until the lines before this offset are acknowledged.
    awaited: Option<u64>,
    /// No line may be sent before a commit has recorded this link. Otherwise a crash and many more starts could make this node
    /// forget the start that the far end's mark names.
    is_unrecorded: bool,
    /// For a leaf without a disk.
    handover: Option<Handover>,
    /// For a renamed leaf: the offsets that are still to be searched for the retained values under its new name.
    renamed: Option<Range<u64>>,
    /// At a leaf: the faults that the hub knows of.
    faults: FaultKinds,
}

struct InFlight {
    end: u64,
    cost: u32,
    is_queued_command: bool,
}

#[derive(Default)]
struct Received {
    /// The ID of the far end's log.
    log: u64,
    /// Lines that wait for a round, and what they cost.
    lines: Vec<Waiting>,
    cost: usize,
    /// At a leaf whose hub sends its clock: the measure for the delays of frames.
    transit: Option<Transit>,
    /// A frame has seemed so late that its commands were stale.
    has_late_frame: bool,
    /// The bodies of large values, which the node must not drop before it has their lines.
    bodies: Vec<Body>,
    /// Lines in the round that is under way, and stored ones that are not acknowledged yet.
    staged: u32,
    stored: u32,
    /// When to acknowledge those.
    due: Option<Instant>,
    /// The far end waits for the acknowledgement of all its lines.
    is_urgent: bool,
    /// The hub waits for the answer to a probe.
    is_probed: bool,
    /// See [`Progress::missed`].
    missed: Vec<u64>,
    /// See [`Progress::gaps`].
    gaps: u32,
}

/// A received line that waits for a round.
struct Waiting {
    arrival: Arrival,
    /// The time of this node's steady clock for which the line's `age_ms` holds.
    dated: Steady,
}

impl Sent {
    /// Takes the next line, unless it has to wait for a commit or a probe.
    fn next_line(&mut self) -> Option<BridgedLine> {
        let next = self.unsent.front()?;
        if self.is_unrecorded || self.handover.as_ref().is_some_and(|handover| handover.holds(next)) {
            return None;
        }
        self.unsent.pop_front()
    }

    /// Returns whether to send a probe now. That waits for a commit which is under way, since the answer needs its own.
    fn begin_probe(&mut self) -> bool {
        match (&mut self.handover, self.unsent.front()) {
            (Some(handover), Some(next)) => !self.is_unrecorded && handover.begin_probe(next),
            _ => false,
        }
    }
}

impl Link {
    /// `log`: the ID of the far end's log. `offset`: where to begin in this node's log.
    pub(super) fn new(far: FarEnd, number: u32, output: Sender<Box<Frame>>, log: u64, offset: u64) -> Self {
        Link {
            far,
            number,
            output,
            sent: Sent { offset, ..Sent::default() },
            received: Received { log, ..Received::default() },
        }
    }

    /// Notes this node's steady clock at the greetings, and the clock in the far end's greeting.
    pub(super) fn set_clocks(&mut self, own: Steady, far: Option<Steady>) {
        self.sent.read_at = own;
        self.sent.clock_at = own;
        if self.far.is_hub() {
            self.received.transit = far.map(|sent| Transit::new(sent, own));
        }
    }

    /// Whether the link should make way for a new one, whose greetings compare the clocks again. A frame also seems late if
    /// the hub's clock has stood still, and then all further frames would seem late, too.
    pub(super) fn needs_new_greeting(&self) -> bool {
        self.received.has_late_frame && self.received.lines.is_empty() && self.received.staged == 0
    }

    /// Sets the number of gaps that earlier links have brought.
    pub(super) fn set_stored_gaps(&mut self, count: u32) {
        self.received.gaps = count;
    }

    /// Begins with a gap of unknown size.
    pub(super) fn begin_with_gap(&mut self) {
        self.sent.unsent.push_back(BridgedLine::gap(0, self.sent.offset));
        self.sent.awaited = Some(self.sent.offset);
    }

    /// Begins with the retained values that a renamed leaf has passed while they were for another name.
    pub(super) fn begin_with_new_name(&mut self) {
        self.sent.renamed = Some(0..self.sent.offset);
    }

    /// Probes the leaf before each batch of commands.
    pub(super) fn set_diskless(&mut self) {
        self.sent.handover = Some(Handover::default());
    }

    /// Sets whether a commit has recorded this link. Until then, it sends only acknowledgements.
    pub(super) fn set_recorded(&mut self, is_recorded: bool) {
        self.sent.is_unrecorded = !is_recorded;
    }

    /// Returns whether lines wait for the commit that records this link.
    pub(super) fn needs_commit(&self) -> bool {
        self.sent.is_unrecorded && !self.sent.unsent.is_empty()
    }

    /// Begins with the large values that the leaf lacks. A hub sends the `values` again.
    pub(super) fn begin_with_missed(&mut self, missed: Vec<u64>, values: Vec<BridgedLine>) {
        self.received.missed = missed;
        for line in values.into_iter().filter(|line| line.end <= self.sent.offset) {
            self.sent.unsent.push_back(BridgedLine {
                first_end: Some(line.end),
                end: self.sent.offset,
                ..line
            });
        }
    }

    pub(super) fn offset(&self) -> u64 {
        self.sent.offset
    }

    /// What the lines cost that wait for a round.
    pub(super) fn waiting_cost(&self) -> usize {
        self.received.cost
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.received.is_urgent
    }

    pub(super) fn owes_acknowledgement(&self) -> bool {
        self.received.due.is_some()
    }

    /// Has the far end acknowledge the lines before an offset at once.
    pub(super) fn await_offset(&mut self, offset: u64) {
        self.sent.awaited = Some(offset);
    }

    /// Takes a frame. `None`: the far end has broken the protocol.
    pub(super) fn on_frame(
        &mut self,
        frame: Frame,
        bodies: Vec<Body>,
        bridge: &mut Bridge<'_>,
    ) -> Option<()> {
        let now = bridge.steady();
        let time_ms = bridge.time_ms();
        let crossing = bridge.crossing(&self.far)?;
        crossing.backlog = frame.backlog;
        if let Some(last) = (frame.stored as usize).checked_sub(1) {
            if !self.far.is_hub() {
                crossing.missed = frame.missed;
                crossing.missed.truncate(limits::MISSED);
                self.received.missed.clone_from(&crossing.missed);
            }
            let end = self.sent.in_flight.get(last)?.end;
            crossing.on_gap_stored();
            let commands = self.sent.in_flight.drain(..=last).filter(|line| line.is_queued_command).count();
            crossing.commands = crossing.commands.saturating_sub(commands as u32);
            bridge.pass(&self.far, end);
        }
        if frame.is_probe {
            self.on_probe(bridge)?;
        }
        let delay_ms = match (&mut self.received.transit, frame.clock_ms) {
            (Some(transit), Some(sent)) => transit.delay_ms(sent, now),
            _ => 0,
        };
        self.received.has_late_frame |= u128::from(delay_ms) >= leaf::COMMAND_LIFETIME.as_millis();
        for mut line in frame.lines {
            // The delay includes the download of a large payload, which must be possible on a slow link.
            if line.large.is_empty() {
                line.age_ms = line.age_ms.saturating_add(delay_ms);
            }
            let taken_ms = time_ms.saturating_sub(line.age_ms);
            self.received.cost += line.cost();
            let line = self.for_room(line)?;
            self.received.lines.push(Waiting { arrival: (line, taken_ms), dated: now });
        }
        self.received.bodies.extend(bodies);
        self.received.is_urgent |= frame.is_urgent;
        (self.received.cost <= limits::FRAME_BYTES).then_some(())
    }

    /// Handles a hub's probe, or a leaf's answer.
    fn on_probe(&mut self, bridge: &mut Bridge<'_>) -> Option<()> {
        if self.far.is_hub() {
            self.received.is_probed = true;
        } else if let Some(handover) = self.sent.handover.as_mut().filter(|handover| handover.is_probing()) {
            let end = bridge.skip_commands(&self.far, self.sent.offset, COMMANDS_PER_PROBE);
            handover.release(end);
            let crossing = bridge.crossing(&self.far)?;
            crossing.handed = crossing.handed.max(end);
            // The hub has to know of these commands after a crash, too.
            self.sent.is_unrecorded = true;
        }
        Some(())
    }

    /// A received line as the room gets it. One that the room cannot take becomes a gap, since it would come again for ever.
    pub(super) fn for_room(&mut self, mut line: BridgedLine) -> Option<BridgedLine> {
        if !line.large.is_empty() && self.far.is_hub() {
            let missed = &mut self.received.missed;
            let end = line.first_end.unwrap_or(line.end);
            missed.retain(|other| *other != end);
            if line.lost.is_some() {
                missed.insert(0, end);
                missed.truncate(limits::MISSED);
            }
        }
        if line.lost.is_none() {
            line.subject = self.far.subject_in_room(&line.subject)?;
            let fits = line.subject.len() + line.bytes.len() <= TEXT_BYTES
                && (line.large.is_empty() || self.far.is_hub());
            if fits && line.subject.parse::<Subject>().is_ok() {
                return Some(line);
            }
        }
        let lost = line.lost.unwrap_or(1);
        Some(BridgedLine {
            subject: self.far.gap_subject(),
            bytes: lost.to_string().into(),
            ..BridgedLine::gap(lost, line.end)
        })
    }

    /// The lines for a round, and the mark behind them. A leaf leaves out stale commands, and only acknowledges them.
    pub(super) fn take_lines(&mut self, now: Steady) -> Option<(Vec<Arrival>, Progress)> {
        let received = &mut self.received;
        let mark = Mark { log: received.log, offset: received.lines.last()?.arrival.0.end };
        received.staged = received.lines.len() as u32;
        received.cost = 0;
        let mut lines = Vec::new();
        for Waiting { arrival: (mut line, taken_ms), dated } in mem::take(&mut received.lines) {
            line.age_ms = line.age_ms.saturating_add(dating::age(dated, now));
            received.gaps = received.gaps.saturating_add(line.lost.is_some().into());
            if self.far.is_hub() && line.is_stale() {
                logs::debug!("a command for '{}' is dropped, since it has QoS 0 and is late", line.subject);
            } else {
                lines.push((line, taken_ms));
            }
        }
        Some((
            lines,
            Progress { peer: self.far.peer, mark, missed: received.missed.clone(), gaps: received.gaps },
        ))
    }

    /// The lines of the round are stored.
    pub(super) fn on_stored(&mut self, now: Instant) {
        let received = &mut self.received;
        received.stored += mem::take(&mut received.staged);
        received.due.get_or_insert(now + limits::ACKNOWLEDGEMENT);
        if received.lines.is_empty() {
            received.bodies.clear();
        }
    }

    /// Sends what the window allows, and the acknowledgement if that is due. Returns how the reading has ended.
    /// `faults`: those of this node, which a leaf reports to its hub.
    pub(super) fn poll(&mut self, bridge: &mut Bridge<'_>, faults: FaultKinds, now: Instant) -> Read {
        let mut frame = Frame::default();
        let read = self.fill(&mut frame, bridge);
        let Link { far, sent, received, .. } = self;
        if sent.in_flight.is_empty() && sent.unsent.is_empty() {
            bridge.pass(far, sent.offset);
            if sent.renamed.take_if(|offsets| offsets.is_empty()).is_some()
                && let Some(crossing) = bridge.crossing(far)
            {
                crossing.is_renamed = false;
            }
        }
        frame.is_probe = mem::take(&mut received.is_probed) || sent.begin_probe();
        if far.is_hub() && sent.faults != faults {
            sent.faults = faults;
            frame.faults = Some(faults.to_report());
        }
        frame.is_urgent |=
            sent.awaited.take_if(|end| *end <= sent.offset && sent.unsent.is_empty()).is_some();
        if received.due.take_if(|due| *due <= now || received.is_urgent).is_some() {
            frame.stored = mem::take(&mut received.stored);
            if far.is_hub()
                && let Some(crossing) = bridge.crossing(far)
            {
                frame.missed.clone_from(&crossing.missed);
            }
        }
        received.is_urgent &= received.staged > 0 || !received.lines.is_empty();
        let steady = bridge.steady();
        let is_clock_due = steady - sent.clock_at >= millis(limits::CLOCK_INTERVAL);
        if !far.is_hub() && (is_clock_due || frame.lines.iter().any(BridgedLine::is_perishable)) {
            frame.clock_ms = Some(steady);
            sent.clock_at = steady;
        }
        if frame != Frame::default() {
            if far.is_hub() && !sent.unsent.is_empty() {
                frame.backlog =
                    bridge.end(&far.room, true).saturating_sub(sent.offset) + sent.unsent.len() as u64;
            }
            if self.output.len() >= limits::QUEUED_FRAMES || self.output.try_send(Box::new(frame)).is_err() {
                self.output.close();
            }
        }
        self.note_contact(bridge);
        read
    }

    pub(super) fn note_contact(&self, bridge: &mut Bridge<'_>) {
        let seconds = (bridge.time_ms() / 1000) as u32;
        bridge.crossing(&self.far).into_iter().for_each(|crossing| crossing.seen = seconds);
    }

    fn fill(&mut self, frame: &mut Frame, bridge: &mut Bridge<'_>) -> Read {
        let Link { far, sent, .. } = self;
        let mut cost: usize = sent.in_flight.iter().map(|line| line.cost as usize).sum();
        for _ in 0..limits::READS_PER_TURN {
            while cost < limits::WINDOW_BYTES
                && let Some(mut line) = sent.next_line()
            {
                line.age_ms += dating::age(sent.read_at, bridge.steady());
                if !far.is_hub() && line.is_stale() {
                    continue;
                }
                cost += line.cost();
                frame.is_urgent |= !far.is_hub()
                    || cost >= limits::WINDOW_BYTES / 2
                    || line.age_ms >= limits::BACKLOG_AGE_MS;
                sent.in_flight.push_back(InFlight {
                    end: line.end,
                    cost: line.cost() as u32,
                    is_queued_command: line.is_queued_command(),
                });
                frame.lines.push(line);
            }
            if !sent.unsent.is_empty() {
                return Read::End;
            }
            sent.unsent = VecDeque::new();
            sent.read_at = bridge.steady();
            if let Some(offsets) = sent.renamed.as_mut().filter(|offsets| !offsets.is_empty()) {
                let next = bridge.read_own_values(far, offsets.clone(), &mut sent.unsent);
                offsets.start = next.unwrap_or(offsets.end);
                // The leaf's mark must not go back, or it would get the values for all leaves again.
                for line in &mut sent.unsent {
                    line.first_end = Some(mem::replace(&mut line.end, sent.offset));
                }
                continue;
            }
            match bridge.read(far, sent.offset, &mut sent.unsent) {
                Read::Until(offset) => sent.offset = offset,
                other => return other,
            }
        }
        Read::Until(sent.offset)
    }
}
