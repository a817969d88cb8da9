//! The STUN driver's results for one IP family.
//!
//! [`Findings`] turns the observations of a check into a verdict, and tracks which results still have to be
//! reported to the node. If needed, it runs a [`survey`].

use std::{
    net::SocketAddr,
    task::{Context, Poll},
    time::Instant,
};

use async_channel::{Sender, TrySendError};
use futures::{FutureExt, future::BoxFuture};
use warren_base::logs;

use super::Event;
use crate::{
    nat::{
        limits,
        stun::{
            Family,
            survey::{self, Survey},
            verdict::{
                Allocation, Evidence, FilterTest, Filtering, Mapping, Observation, UnknownReason, Verdict,
            },
        },
    },
    transport::egress::UplinkTable,
};

pub(super) struct Findings {
    family: Family,
    /// The observations and tests from which the verdict is derived.
    evidence: Evidence,
    /// Whether the latest check has a server in this family.
    has_server: bool,
    /// Whether the latest check has finished.
    pub(super) is_done: bool,
    latest_verdict: Option<Verdict>,
    /// Whether `latest_verdict` still has to be reported.
    is_verdict_unreported: bool,
    /// The current external address, if it is the same for all destinations.
    external: Option<SocketAddr>,
    /// The external address that was last reported.
    reported_external: Option<SocketAddr>,
    /// The alternate address that a server has reported in the latest full check.
    alternate: Option<SocketAddr>,
    /// Whether the client has withheld the mapping test. A survey makes the test from its own sockets.
    is_test_withheld: bool,
    /// The latest survey of this NAT.
    survey: Option<Survey>,
    /// When the latest survey started, unless it succeeded. This delays a retry.
    survey_started_at: Option<Instant>,
    /// The running survey. The verdict is not reported until it finishes.
    running_survey: Option<BoxFuture<'static, Option<Survey>>>,
    /// Selects the network interface for a survey's sockets.
    uplinks: UplinkTable,
}

/// How a check's results differ from the previous ones. The driver schedules the next check accordingly.
pub(super) struct Conclusion {
    /// Whether the local address or the external IP address has changed.
    pub(super) is_another_nat: bool,
    /// Whether the filtering was known before, and is unknown in this verdict.
    pub(super) has_lost_filtering: bool,
    /// Whether the mapping behaviour or the block of ports has changed.
    pub(super) has_other_mapping: bool,
}

impl Findings {
    pub(super) fn new(family: Family, uplinks: UplinkTable) -> Self {
        Findings {
            family,
            evidence: Evidence::new(family),
            has_server: false,
            is_done: true,
            latest_verdict: None,
            is_verdict_unreported: false,
            external: None,
            reported_external: None,
            alternate: None,
            is_test_withheld: false,
            survey: None,
            survey_started_at: None,
            running_survey: None,
            uplinks,
        }
    }

    /// Starts collecting the results of a new check. `has_server` is true if there is a server in this
    /// family.
    pub(super) fn begin(&mut self, has_server: bool, now: Instant) {
        self.evidence.begin(now);
        self.is_done = false;
        self.has_server = has_server;
    }

    pub(super) fn observe(&mut self, observation: Observation, now: Instant) {
        self.evidence.observe(observation);
        self.set_external(&self.evidence.verdict(now));
    }

    pub(super) fn record_filter_test(&mut self, test: FilterTest) {
        self.evidence.test(test);
    }

    /// Records the alternate address that the current check has found, and whether the check has withheld the
    /// mapping test.
    pub(super) fn set_alternate(&mut self, alternate: Option<SocketAddr>, is_test_withheld: bool) {
        self.alternate = alternate.or(self.alternate);
        self.is_test_withheld = is_test_withheld;
    }

    /// Derives the verdict once a check has finished (`is_done`), or has settled. If `is_requested`, the
    /// verdict is reported even if unchanged.
    pub(super) fn conclude(&mut self, is_done: bool, is_requested: bool, now: Instant) -> Conclusion {
        self.is_done |= is_done;
        let mut verdict = self.evidence.verdict(now);
        let has_left_block = self.apply_survey(&mut verdict, is_requested, now);
        self.set_external(&verdict);
        // There is no verdict on a family that this machine does not have, unless it had that family before.
        let has_changed = match &self.latest_verdict {
            Some(latest) => !latest.agrees_with(&verdict),
            None => self.has_server,
        };
        let had_filtering =
            self.latest_verdict.as_ref().is_some_and(|latest| latest.filtering != Filtering::Unknown);
        let has_mapping_changed =
            self.latest_verdict.as_ref().is_some_and(|latest| latest.mapping != verdict.mapping);
        let conclusion = Conclusion {
            is_another_nat: self.evidence.is_another_nat(),
            has_lost_filtering: had_filtering && verdict.filtering == Filtering::Unknown,
            has_other_mapping: has_left_block || has_mapping_changed,
        };
        if has_changed {
            logs::info!("the NAT: {}", verdict.display(now));
        }
        self.is_verdict_unreported |= has_changed || (is_requested && self.has_server);
        if self.has_server || self.latest_verdict.is_some() {
            self.latest_verdict = Some(verdict);
        }
        conclusion
    }

    /// Adds the latest survey's result to a verdict, and starts a survey if one is due. Returns whether the
    /// external address has moved out of the known block.
    fn apply_survey(&mut self, verdict: &mut Verdict, is_requested: bool, now: Instant) -> bool {
        let outdated = match verdict.external.first() {
            Some(external) => self.survey.take_if(|survey| !survey.covers(*external)),
            None => None,
        };
        if let Some(Survey { block: Some(block), .. }) = self.survey
            && verdict.mapping.depends_on_destination()
        {
            verdict.allocation = Allocation::Block(block);
        }
        let mut needs_result = self.survey.is_none_or(|survey| survey.last.at + limits::STUN_BEHAVIOUR < now);
        if let Some(Survey { allocation: Some(allocation), last, .. }) = self.survey
            && verdict.mapping == Mapping::Unknown(UnknownReason::OneServer)
            && let Some(&Observation { at, .. }) = verdict.observations.first()
        {
            verdict.allocation = allocation;
            if let Allocation::Sequential { .. } = allocation {
                // Only new sockets show how far the NAT has counted, so a prediction needs a new survey.
                verdict.observations.push(Observation { at, ..last });
                needs_result |= is_requested && last.at + limits::STUN_FRESH / 2 < at;
            }
        }
        let may_retry = self.survey_started_at.is_none_or(|at| at + limits::SURVEY_RETRY < now);
        if self.running_survey.is_none() && may_retry && needs_result {
            self.running_survey = survey::servers(verdict, self.untested_alternate(verdict))
                .map(|servers| survey::run(servers, self.uplinks.clone()).boxed());
            self.survey_started_at = self.running_survey.is_some().then_some(now);
        }
        outdated.is_some_and(|survey| survey.block.is_some())
    }

    /// Returns the alternate address with which a survey should test the mapping, because the client has
    /// withheld that test, or because the test has had no response and the NAT changes ports.
    fn untested_alternate(&self, verdict: &Verdict) -> Option<SocketAddr> {
        let alternate = self.alternate?;
        let is_unanswered = verdict.mapping == Mapping::Unknown(UnknownReason::OneServer)
            && verdict.preserves_port == Some(false)
            && verdict.observations.first()?.server.ip() == alternate.ip();
        (self.is_test_withheld || is_unanswered).then_some(alternate)
    }

    /// Drives the running survey. Ready when it has finished and its result is merged into the latest
    /// verdict.
    pub(super) fn poll_survey(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(running_survey) = &mut self.running_survey else { return Poll::Pending };
        let found = std::task::ready!(running_survey.poll_unpin(cx));
        self.running_survey = None;
        if let (Some(survey), Some(verdict)) = (found, &mut self.latest_verdict) {
            self.survey = found;
            self.survey_started_at = None;
            self.is_verdict_unreported = true;
            if survey.tests_mapping {
                // Derive the verdict again with the survey's result. That does not end the check.
                if survey.allocation.is_none() {
                    self.evidence.observe(survey.last);
                }
                let is_done = false;
                let is_requested = true;
                self.conclude(is_done, is_requested, Instant::now());
            } else if let Some(block) = survey.block {
                verdict.allocation = Allocation::Block(block);
                logs::info!("the NAT: {}", verdict.display(survey.last.at));
            } else {
                // The survey has taken further ports, so a prediction has to continue from its last one.
                verdict.observations.push(survey.last);
            }
        }
        Poll::Ready(())
    }

    /// Whether the NAT may use one port for all destinations. Such a port is worth keeping.
    pub(super) fn may_be_independent(&self) -> bool {
        self.survey
            .is_none_or(|survey| survey.is_independent || survey.allocation == Some(Allocation::Single))
    }

    /// Queues the latest verdict to be reported again, if it is still fresh. A check that is under way may be
    /// that of another network, and reports its own.
    pub(super) fn report_again(&mut self, now: Instant) {
        self.is_verdict_unreported |=
            self.is_done && self.latest_verdict.as_ref().is_some_and(|latest| latest.is_fresh(now));
    }

    /// Returns until when the observed ports can be used to predict others, or `None` without observations.
    pub(super) fn fresh_until(&self) -> Option<Instant> {
        self.evidence.fresh_until()
    }

    /// Sends the unreported results, as far as the channel has room. Returns `false` if the receiver was
    /// dropped.
    pub(super) fn report(&mut self, events: &Sender<Event>) -> bool {
        match self.try_report(events) {
            Ok(()) | Err(TrySendError::Full(_)) => true,
            Err(TrySendError::Closed(_)) => false,
        }
    }

    fn try_report(&mut self, events: &Sender<Event>) -> Result<(), TrySendError<Event>> {
        let family = self.family;
        if self.reported_external != self.external
            && let Some(addr) = self.reported_external
        {
            events.try_send(Event::Expired { addr, family })?;
            self.reported_external = None;
        }
        if self.reported_external.is_none()
            && let Some(addr) = self.external
        {
            events.try_send(Event::External { addr, family })?;
            self.reported_external = Some(addr);
        }
        if self.is_verdict_unreported
            && self.running_survey.is_none()
            && let Some(verdict) = &self.latest_verdict
        {
            events.try_send(Event::Verdict(Box::new(verdict.clone())))?;
            self.is_verdict_unreported = false;
        }
        Ok(())
    }

    /// Updates the external address, which is useful only if it is the same for all destinations.
    fn set_external(&mut self, verdict: &Verdict) {
        let is_useful = !verdict.mapping.depends_on_destination();
        self.external = if is_useful { verdict.external.first().copied() } else { None };
    }
}
