//! One run for each of several values of one thing, in a table.

use std::str::FromStr;

use anyhow::Result;
use warren_lab::table::{Table, number};

use super::plan::Plan;
use super::report;
use super::tally::Spread;
use super::world::World;

/// What is swept over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sweep {
    /// gossipsub's D.
    FanOut,
    /// Newcomers a second.
    Joins,
}

/// Values of D: as many as `study --sweep fan-out` has, and two to see the ends.
const FAN_OUTS: [usize; 6] = [2, 3, 4, 6, 8, 12];

const JOINS: [f64; 8] = [0.0, 1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0];

impl FromStr for Sweep {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word {
            "fan-out" => Ok(Sweep::FanOut),
            "joins" => Ok(Sweep::Joins),
            other => Err(format!("`{other}` cannot be swept over: use fan-out or joins")),
        }
    }
}

pub(super) fn run(sweep: Sweep, plan: &Plan) -> Result<()> {
    let mut table = Table::default();
    for plan in plans(sweep, plan) {
        let world = super::ran(plan)?;
        match sweep {
            Sweep::FanOut => fan_out(&world, &mut table),
            Sweep::Joins => joins(&world, &mut table),
        }
    }
    table.print();
    Ok(())
}

/// All are like this one but for what is swept over.
pub(super) fn plans(sweep: Sweep, plan: &Plan) -> Vec<Plan> {
    match sweep {
        Sweep::FanOut => FAN_OUTS.map(|fan_out| Plan { fan_out, ..plan.clone() }).into(),
        Sweep::Joins => JOINS.map(|joins| Plan { joins, ..plan.clone() }).into(),
    }
}

fn fan_out(world: &World, table: &mut Table) {
    let latency = &world.tally.latency;
    table.add(&[
        ("fan-out", &world.plan.fan_out),
        ("delivered, %", &number(report::delivery(world), 3)),
        ("by IWANT only, %", &number(report::asked_for(world), 3)),
        ("p50 ms", &latency.percentile(0.5)),
        ("p95 ms", &latency.percentile(0.95)),
        ("p99 ms", &latency.percentile(0.99)),
        ("hops, mean", &number(world.tally.hops.mean(), 2)),
        ("copies heard twice, each delivery", &number(report::duplicates(world), 2)),
        ("bytes, each delivery", &number(report::bytes_per_delivery(world), 0)),
    ]);
}

fn joins(world: &World, table: &mut Table) {
    let (measured, newcomers) = (&world.measured, &world.tally.newcomers);
    let share = |of: &Spread| number(100.0 * of.len() as f64 / newcomers.joins as f64, 1);
    let after = |of: &Spread| match of.len() {
        0 => "-".to_owned(),
        _ => format!("{:.2} / {:.2}", of.percentile(0.5) / 1000.0, of.percentile(0.95) / 1000.0),
    };
    let each = |count| number(report::each(world, count), 1);
    let turned_away = [measured.turned_away, measured.denied].map(each).join(", ");
    table.add(&[
        ("join a second", &world.plan.joins),
        ("announcements a second", &each(measured.announcements)),
        ("kB/s of a node", &number(report::kb_each(world, measured.bytes.all()), 1)),
        ("it works, %", &number(report::work(world), 1)),
        ("turned away a second: bootstrap, members", &turned_away),
        ("lookups that nobody answers, %", &number(report::unanswered(world), 1)),
        ("with neighbours, %", &share(&newcomers.joined)),
        ("after s, p50 / p95", &after(&newcomers.joined)),
        ("heard by all, %", &share(&newcomers.heard_by_all)),
        ("after s, p50 / p95", &after(&newcomers.heard_by_all)),
        ("texts, p99 ms", &world.tally.latency.percentile(0.99)),
    ]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_changes_one_thing() {
        let plan = super::super::tests::plan(100, 4);
        let fan_outs: Vec<usize> = plans(Sweep::FanOut, &plan).iter().map(|plan| plan.fan_out).collect();
        assert_eq!(fan_outs, FAN_OUTS);
        let swept = plans(Sweep::Joins, &plan);
        assert_eq!(swept.iter().map(|plan| plan.joins).collect::<Vec<_>>(), JOINS);
        assert!(swept.iter().all(|swept| (swept.fan_out, swept.seed, swept.nodes) == (plan.fan_out, 4, 100)));
        let error = "size".parse::<Sweep>().expect_err("no such sweep");
        assert_eq!(error, "`size` cannot be swept over: use fan-out or joins");
    }
}
