//! What came of all meetings: tables, and what is worse than expected.

use warren_lab::block::Block;
use warren_lab::kind::{self, Kind};
use warren_lab::relay_site::{PLACES, Place};
use warren_lab::table::{Limit, Table, aim, median, number, percentile};

use super::kinds::{Expected, LIKELY, Pair};
use super::trial::{Outcome, Trial};

/// Aims for pairs that need no more than a punch. Unit: seconds from the first connection to the direct one.
const MEDIAN: f64 = 1.0;
const P99: f64 = 3.0;

/// The most that a home may send to the other one until they are connected. Unit: packets.
const PROBES: u64 = 4000;

/// One meeting in a line.
pub(super) fn line(trial: &Trial) -> String {
    let [heard, direct] = [trial.to_message_s, trial.to_direct_s].map(|time| number(time, 2));
    let trouble = trial.trouble.as_ref().map(|trouble| format!("; {trouble}")).unwrap_or_default();
    let Trial { number, pair, outcome, packets, lost, said, repeated, .. } = trial;
    format!(
        "{number:>4} {pair}: {outcome:?}, heard after {heard} s, direct after {direct} s, packets {packets:?}, \
         {lost} of {said} lines lost, {repeated} twice{trouble}"
    )
}

/// Prints the tables. Returns what is worse than expected.
pub(super) fn print(pairs: &[Pair], trials: &[Trial]) -> Vec<String> {
    for place in PLACES {
        if pairs.iter().filter(|pair| pair.place == place).count() > 1 {
            matrix(place, trials);
        }
    }
    let mut cells = Table::default();
    let mut failures = Vec::new();
    for pair in pairs {
        let of: Vec<&Trial> = trials.iter().filter(|trial| trial.pair == *pair).collect();
        add_row(&mut cells, *pair, &of);
        failures.extend(of.iter().filter_map(|trial| flaw(trial)));
        failures.extend(shortfall(*pair, &of));
    }
    failures.extend(bad_luck(trials));
    cells.print();
    let plain = trials.iter().filter(|trial| trial.pair.expected() == Expected::Direct);
    let mut times: Vec<f64> = plain.filter_map(|trial| trial.to_direct_s).collect();
    times.sort_by(f64::total_cmp);
    if !times.is_empty() {
        println!();
        aim("time to direct, median", median(&times), " s", Limit::AtMost(MEDIAN));
        aim("time to direct, p99", percentile(&times, 0.99), " s", Limit::AtMost(P99));
    }
    failures
}

/// Prints the meetings with a relay in this place. A relay that is not outside is in the home of the row.
fn matrix(place: Place, trials: &[Trial]) {
    let trials: Vec<&Trial> = trials.iter().filter(|trial| trial.pair.place == place).collect();
    let rows = kind::all().filter(|kind| trials.iter().any(|trial| trial.pair.a == *kind));
    let columns: Vec<Kind> =
        kind::all().filter(|kind| trials.iter().any(|trial| trial.pair.b == *kind)).collect();
    let mut names = vec![format!("relay: {place}")];
    names.extend(columns.iter().map(Kind::to_string));
    let heading: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut table = Table::new(&heading);
    for a in rows {
        let mut cells = vec![a.to_string()];
        for b in &columns {
            let mut of = trials.clone();
            of.retain(|trial| trial.pair.a == a && trial.pair.b == *b);
            cells.push(summary(&of));
        }
        table.row(&cells);
    }
    table.print();
    println!();
}

/// `direct 0.45`, `relayed`, `direct 3/4`.
fn summary(trials: &[&Trial]) -> String {
    let count = |outcome| trials.iter().filter(|trial| trial.outcome == outcome).count();
    let times: Vec<f64> = trials.iter().filter_map(|trial| trial.to_direct_s).collect();
    match (count(Outcome::Direct), count(Outcome::Relayed), count(Outcome::Failed)) {
        (0, 0, 0) => String::new(),
        (direct, 0, 0) if direct > 0 => format!("direct {:.2}", median(&times)),
        (0, _, 0) => "relayed".to_owned(),
        (direct, _, 0) => format!("direct {direct}/{}", trials.len()),
        (.., failed) => format!("FAILED {failed}/{}", trials.len()),
    }
}

fn add_row(table: &mut Table, pair: Pair, trials: &[&Trial]) {
    let count = |outcome| trials.iter().filter(|trial| trial.outcome == outcome).count().to_string();
    let sum = |of: fn(&Trial) -> usize| trials.iter().map(|trial| of(trial)).sum::<usize>().to_string();
    let times =
        |of: fn(&Trial) -> Option<f64>| trials.iter().filter_map(|trial| of(trial)).collect::<Vec<_>>();
    let direct = times(|trial| trial.to_direct_s);
    let worst = direct.iter().copied().reduce(f64::max);
    let packets: Vec<f64> =
        trials.iter().flat_map(|trial| trial.packets).map(|packets| packets as f64).collect();
    let spread = |of: fn(&Trial) -> [u64; 2]| {
        let all: Vec<f64> = trials.iter().map(|trial| of(trial)[0].max(of(trial)[1]) as f64).collect();
        format!("{:.0}, {:.0}", median(&all), all.iter().copied().fold(0.0, f64::max))
    };
    table.add(&[
        ("pair", &pair),
        ("expected", &pair.expected()),
        ("direct", &count(Outcome::Direct)),
        ("relayed", &count(Outcome::Relayed)),
        ("failed", &count(Outcome::Failed)),
        ("heard s", &number(median(&times(|trial| trial.to_message_s)), 2)),
        ("direct s", &number(median(&direct), 2)),
        ("worst", &number(worst, 2)),
        ("packets", &number(median(&packets), 0)),
        ("probes", &spread(|trial| trial.probes)),
        ("entries", &spread(|trial| trial.entries)),
        ("lost", &sum(|trial| trial.lost)),
        ("twice", &sum(|trial| trial.repeated)),
    ]);
}

/// What no meeting may end with.
fn flaw(trial: &Trial) -> Option<String> {
    let is_crowded = |kind, entries: u64| matches!(kind, Kind::Block(Block::Exclusive(size)) if entries > u64::from(size) * 3 / 4);
    let flaw = match trial {
        Trial { trouble: Some(trouble), .. } => trouble.clone(),
        Trial { outcome: Outcome::Failed, .. } => "they did not hear each other".to_owned(),
        Trial { lost, .. } if *lost > 0 => format!("{lost} lines were lost"),
        Trial { repeated, .. } if *repeated > 0 => format!("{repeated} lines were shown twice"),
        Trial { probes, .. } if probes[0].max(probes[1]) > PROBES => {
            format!("the homes sent {probes:?} probes")
        }
        Trial { pair, entries, .. } if is_crowded(pair.a, entries[0]) || is_crowded(pair.b, entries[1]) => {
            format!("{entries:?} mappings take more than three quarters of a block")
        }
        _ => return None,
    };
    Some(format!("{}, meeting {}: {flaw}", trial.pair, trial.number))
}

/// Meetings of those that are left to chance that may end otherwise than is likely: as many as `least` leaves, and a few
/// where there are too few meetings for it to mean anything.
fn misses(meetings: usize, least: f64, few: usize) -> usize {
    // Of 60 at 95 %, 3, though that product is a little less.
    few.max((meetings as f64 * (1.0 - least) + 1e-6) as usize)
}

/// Whether the pairs that are left to chance, together, are worse than expected. With one meeting each, a pair alone
/// says nothing.
fn bad_luck(trials: &[Trial]) -> Option<String> {
    let likely = |trial: &&Trial| matches!(trial.pair.expected(), Expected::Likely(_));
    let likely: Vec<&Trial> = trials.iter().filter(likely).collect();
    let missed = likely.iter().filter(|trial| trial.outcome != Outcome::Direct).count();
    let is_much = missed > misses(likely.len(), LIKELY, 2);
    is_much.then(|| format!("of all {} meetings with a likely end, {missed} had another one", likely.len()))
}

/// Whether a pair is worse than expected, or better than can be.
fn shortfall(pair: Pair, trials: &[&Trial]) -> Option<String> {
    let direct = trials.iter().filter(|trial| trial.outcome == Outcome::Direct).count();
    let expected = pair.expected();
    let is_met = match expected {
        Expected::Direct => direct == trials.len(),
        Expected::Likely(least) => trials.len() - direct <= misses(trials.len(), least, 1),
        Expected::Either => true,
        Expected::Relayed => direct == 0,
    };
    (!is_met).then(|| format!("{pair}: expected {expected}, direct were {direct} of {}", trials.len()))
}
