//! Who is away when, and how it goes: drawn by lot from a seed. Pure.

use std::time::Duration;

use fastrand::Rng;

/// Members who come back to an empty disk the last time.
pub(super) const WIPED: usize = 2;

/// How a member goes away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// The program is killed, and started again.
    Killed,
    /// The cable between its router and the Internet is pulled. The program runs on.
    CutOff,
    /// The program ends as a person ends it, and is started again.
    Left,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Absence {
    pub(super) from: Duration,
    pub(super) to: Duration,
    pub(super) way: Way,
    /// What the member had on disk is gone when it comes back.
    pub(super) is_wiped: bool,
}

/// The absences of each member. Each is away half of the time, and there at the end.
pub(super) fn draw(seed: u64, members: usize, total: Duration) -> Vec<Vec<Absence>> {
    let mut lots = Rng::with_seed(seed);
    // Long enough to be missed, and often enough to happen several times.
    let mean = (total / 8).clamp(Duration::from_secs(8), Duration::from_secs(50));
    (0..members).map(|member| of_one(&mut lots, member, total, mean)).collect()
}

fn of_one(lots: &mut Rng, member: usize, total: Duration, mean: Duration) -> Vec<Absence> {
    let mut absences = Vec::new();
    let (mut now, mut is_away) = (Duration::ZERO, lots.bool());
    while now < total {
        let to = (now + mean.mul_f64(0.5 + lots.f64())).min(total);
        let way = match lots.u8(..3) {
            // Who was never there cannot be cut off.
            _ if now.is_zero() => Way::Left,
            0 => Way::Killed,
            1 => Way::CutOff,
            _ => Way::Left,
        };
        if is_away {
            absences.push(Absence { from: now, to, way, is_wiped: false });
        }
        (now, is_away) = (to, !is_away);
    }
    if let Some(last) = absences.last_mut().filter(|_| member < WIPED) {
        (last.way, last.is_wiped) = (if last.from.is_zero() { Way::Left } else { Way::Killed }, true);
    }
    absences
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_is_away_half_of_the_time_and_there_at_the_end() {
        let total = Duration::from_secs(600);
        let plans = draw(7, 100, total);
        assert_eq!(plans, draw(7, 100, total));
        assert_ne!(plans, draw(8, 100, total));
        let away: Duration = plans.iter().flatten().map(|absence| absence.to - absence.from).sum();
        let share = away.as_secs_f64() / total.as_secs_f64() / 100.0;
        assert!((0.45..0.55).contains(&share), "{share}");
        assert!(plans.iter().flatten().all(|absence| absence.from < absence.to && absence.to <= total));
        assert!(plans.iter().all(|plan| plan.is_sorted_by(|one, next| one.to < next.from)));
        assert_eq!(plans.iter().flatten().filter(|absence| absence.is_wiped).count(), WIPED);
        let is_cut_at_start = |absence: &Absence| absence.from.is_zero() && absence.way != Way::Left;
        assert!(!plans.iter().flatten().any(is_cut_at_start));
    }
}
