//! Fetches *news* beside the past: the messages that were written since a waiting reader began. A sweep brings
//! the oldest messages first, so the reader would otherwise get these last.
//!
//! The request is a short exchange that compares only by numbers, and is no part of a sweep. It also asks
//! for the last message before the news, whose age shows that the reader need not wait for earlier ones.

use std::time::{Duration, Instant};

use warren_history::{
    Checkpoint, News, Want, Window,
    limits::{GOSSIP_SPREAD_TIME, HISTORY_PACE, QUERY_RUNS},
    numbers,
};
use warren_model::{
    Room, Timestamp,
    cursor::author_of,
    dating::{Steady, millis},
    metrics::Recall,
};

use super::{Recovery, is_withheld, own_terms};
use crate::{
    order::{NewsAnswer, Order},
    service::{Context, intake::Fetched, readers::AwaitedNews, shared::Shared},
};

/// How long a reader waits for a sweep before the news are requested. Most sweeps are over by then.
const SWEEP_PATIENCE: Duration = Duration::from_secs(1);

/// How many times the bytes of an exchange are halved for news. It then has 128 kB, which the sweep may fetch
/// a second time.
const NEWS_HALVINGS: u8 = 3;

/// Maximum pause between requests that bring nothing. The sweep needs most of a neighbour's rate limit.
const LONGEST_PAUSE: Duration = HISTORY_PACE.saturating_mul(4);

/// Milliseconds by which a request reaches back beyond the reader's beginning, which is rounded.
const ROUNDING_MS: i64 = 2;

/// The requests for the news of one room, for as long as a reader waits there.
pub(super) struct NewsRequests {
    /// When the next request is due. `None` while one is running.
    due_at: Option<Instant>,
    /// The pause after the next request that brings nothing.
    pause: Duration,
}

impl Recovery {
    /// Requests the news that a reader of a room awaits, if the sweeps keep it waiting.
    pub(crate) fn request_news(
        &mut self,
        room: &Room,
        awaited: Option<AwaitedNews>,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<()> {
        let now = shared.clocks.now();
        // All rooms together have one request at a time.
        if self.is_requesting_news() {
            return None;
        }
        if awaited.is_none() || !shared.exchanges.schedule.has_work(room) {
            self.news.remove(room);
            return None;
        }
        let first = NewsRequests { due_at: Some(now + SWEEP_PATIENCE), pause: HISTORY_PACE };
        let is_due = self.news.get_or_insert(room.clone(), first).due_at <= Some(now);
        // A neighbour serves only two streams of this node.
        if shared.exchanges.schedule.is_running(room) && shared.exchanges.values.running().is_some() {
            return None;
        }
        // The news are held, and must not crowd out the wait of the readers that want the past.
        if !is_due || is_withheld(room, shared) || shared.log.is_half_full_of_held() {
            return None;
        }
        let AwaitedNews { author, since } = awaited?;
        let neighbours = Vec::from_iter(cx.mesh.subscribers(shared.membership.topic_of(room)?).copied());
        let peer = if neighbours.contains(&author) { author } else { fastrand::choice(neighbours)? };
        let window = Window {
            until: Timestamp::END,
            needed_after: Timestamp::END,
            terms: Some(own_terms(room, shared)),
            halvings: NEWS_HALVINGS,
            only_fetches: true,
            ..Window::default()
        };
        let offer = self.offer(room, &peer, window, shared.membership.pass(room, &peer), shared)?;
        let steady = shared.clocks.steady();
        let mut link = self.link(room, &peer, window.max_surplus_bytes(), shared);
        link.news = Some(News { since: since - ROUNDING_MS, asked_at: steady });
        // The margin allows for the time that the request travels.
        let listed_since = since - millis(GOSSIP_SPREAD_TIME);
        link.request = numbers::encode_request(Checkpoint::default(), listed_since, steady);
        cx.metrics.recalled(Recall::Asked);
        shared.exchanges.request_news(room.clone(), peer, offer, link, now);
        self.news.get_mut(room)?.due_at = None;
        Some(())
    }

    pub(super) fn is_requesting_news(&self) -> bool {
        self.news.values().any(|requests| requests.due_at.is_none())
    }

    /// Completes a request for news whose messages have been validated.
    pub(crate) fn on_news(&mut self, news: News, fetched: &Fetched, shared: &mut Shared) {
        let ended = &fetched.ended;
        let now = shared.clocks.now();
        if let Some(requests) = self.news.get_mut(&ended.room) {
            if fetched.has_news {
                *requests = NewsRequests { due_at: Some(now), pause: HISTORY_PACE };
            } else {
                requests.due_at = Some(now + requests.pause);
                requests.pause = LONGEST_PAUSE.min(2 * requests.pause);
            }
        }
        let Some(outcome) = &ended.by_numbers else { return };
        let runs = &numbers::decode_runs(&outcome.runs, shared.clocks.steady());
        // A full list of runs may be incomplete.
        if ended.result.is_err() || ended.window.has_disk_failed || runs.len() >= QUERY_RUNS {
            return;
        }
        let answer = NewsAnswer {
            peer: ended.peer,
            since: news.since,
            asked_at: ended.began,
            runs,
            is_behind: ended.window.is_fetching || ended.window.awaits_neighbour,
        };
        shared.log.with_ordering_stage(&ended.room, |order| order.on_news_answer(&answer), &shared.clocks);
    }
}

/// Narrows `wants` to the news, and to the message before each stretch at which a reader may wait.
pub(super) fn narrow_to_news(wants: &mut Vec<Want>, news: News, order: &Order, now: Steady) {
    // The wants may travel for as long as the exchange has taken. That time counts twice, so that the first
    // message is still dated before the news.
    let since = news.since - 2 * (now - news.asked_at);
    for want in wants.iter_mut() {
        want.since = since;
    }
    for held in order.held_messages() {
        for stretch in held.stretches.iter().filter(|stretch| stretch.missing_until > Some(news.since)) {
            let run = (author_of(&held.author), stretch.first.run);
            let Some(previous) = stretch.first.number.checked_sub(1) else { continue };
            let Some(at) = wants.iter().position(|want| want.run == run && want.numbers.contains(&previous))
            else {
                continue;
            };
            let whole = wants[at].clone();
            let parts = [
                Want { numbers: whole.numbers.start..previous, ..whole },
                Want { numbers: previous..previous + 1, since: Steady::MIN, ..whole },
                Want { numbers: previous + 1..whole.numbers.end, ..whole },
            ];
            wants.splice(at..=at, parts.into_iter().filter(|part| !part.numbers.is_empty()));
        }
    }
}
