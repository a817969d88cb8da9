//! A forwarded port beside the kernel's CUBIC: on one line together, or on a line that reorders, one after the other.

use std::time::Duration;

use anyhow::{Result, ensure};
use warren_lab::line::Line;
use warren_lab::queue::Discipline;
use warren_lab::table::{Limit, aim, bounded};
use warren_lab::verdict;
use warren_lab::wait::beside;

use super::hosts::{Hosts, SERVER};
use super::traffic::Stream;
use super::ways::{BULK_PORT, ECHO_PORT, Programs, Way};
use super::{Args, NARROW, line, medians};

/// After how many seconds warren and CUBIC begin.
const ORDERS: [(&str, [u64; 2]); 2] = [("warren first", [0, 2]), ("CUBIC first", [2, 0])];

/// A flow with a smaller share of both is starved. Chance does not move a share so far.
const SHARE_FLOOR: f64 = 0.15;

/// Below this part of the line's or CUBIC's speed, a congestion window has collapsed.
const SPEED_FLOOR: f64 = 0.4;

const QUEUES: [(&str, Discipline); 4] = [
    ("PIE", Discipline::Pie(0.01)),
    ("CoDel", Discipline::Codel(0.005)),
    ("a policer", Discipline::Policer(0.01)),
    ("a short queue", Discipline::Fifo(0.01)),
];

pub(super) fn fairness(args: &Args, programs: &Programs) -> Result<()> {
    let time = 4 * Duration::from_secs(args.seconds.into());
    for (order, waits) in ORDERS {
        let [warren, cubic] = shares(args, programs, NARROW, waits, [time / 2, time])?;
        println!("shares of a line of 10 Mbit/s, {order}");
        aim("warren", warren, "", Limit::AtLeast(0.33));
        aim("CUBIC", cubic, "", Limit::AtLeast(0.33));
    }
    Ok(())
}

pub(super) fn queues(args: &Args, programs: &Programs) -> Result<()> {
    // On this line CUBIC loses a packet only every few seconds, so shares take long to even out.
    let time = 10 * Duration::from_secs(args.seconds.into());
    let trials: Vec<_> = QUEUES.into_iter().flat_map(|queue| ORDERS.map(|order| (queue, order))).collect();
    let failed = verdict::trials(
        &trials,
        QUEUES.len(),
        |((queue, _), (order, _))| format!("behind {queue}, {order}"),
        |&((name, queue), (order, waits)), _| {
            let line = Line { queue, ..line(20.0, 100, 0.0) };
            let [warren, cubic] = shares(args, programs, line, waits, [time / 7, time])?;
            let both = warren + cubic;
            let report =
                format!("both fill {both:.2} of the line, and CUBIC has {:.2} of that", cubic / both);
            let what = |figure| format!("{name}, {order}, {figure}");
            bounded(&what("both"), both, "", Limit::AtLeast(0.5), SPEED_FLOOR)?;
            bounded(&what("the lesser"), warren.min(cubic) / both, "", Limit::AtLeast(0.33), SHARE_FLOOR)?;
            Ok(report)
        },
    );
    ensure!(failed == 0, "{failed} of {} lines were mostly idle, or starved a flow", trials.len());
    Ok(())
}

pub(super) fn reordering(args: &Args, programs: &Programs) -> Result<()> {
    let line = Line { late: 0.25, lateness: Duration::from_millis(10), ..line(20.0, 40, 0.0) };
    let time = Duration::from_secs(args.seconds.into());
    let mbit = |way: Way, seed| -> Result<f64> {
        let hosts = Hosts::new(Some(line), seed)?;
        let passage = way.open(&hosts, programs)?;
        let bytes = Stream::open(&hosts, passage.ip, BULK_PORT)?.with_cubic()?.fill(time, 2 * time)?;
        Ok(8e-6 * bytes as f64 / time.as_secs_f64())
    };
    let [warren, cubic] = medians(args.runs, |seed| Ok([mbit(Way::Warren, seed)?, mbit(Way::Bare, seed)?]))?;
    println!("a quarter of the packets 10 ms late: warren has {warren:.1} Mbit/s, and CUBIC {cubic:.1}");
    bounded("speed beside CUBIC", warren / cubic, "x", Limit::AtLeast(0.8), SPEED_FLOOR)
}

/// The parts of the line that warren and CUBIC have between two times.
fn shares(
    args: &Args,
    programs: &Programs,
    line: Line,
    waits: [u64; 2],
    [from, end]: [Duration; 2],
) -> Result<[f64; 2]> {
    medians(args.runs, |seed| {
        let hosts = Hosts::new(Some(line), seed)?;
        let passage = Way::Warren.open(&hosts, programs)?;
        let ours = Stream::open(&hosts, passage.ip, BULK_PORT)?;
        let theirs = Stream::open(&hosts, SERVER, ECHO_PORT)?.with_cubic()?;
        let fill = |stream: Stream, seconds| {
            let wait = Duration::from_secs(seconds);
            std::thread::sleep(wait);
            stream.fill(from - wait, end - wait)
        };
        let (theirs, ours) = beside(|_| fill(theirs, waits[1]), || fill(ours, waits[0]));
        Ok([ours?, theirs?]
            .map(|bytes| 8.0 * bytes as f64 / (end - from).as_secs_f64() / line.bits_per_second))
    })
}
