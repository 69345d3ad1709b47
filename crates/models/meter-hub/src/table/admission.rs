//! Decides about calls. Under a limit, each owner's calls wait in one queue, and only the first
//! asks the leader.

use std::time::{Duration, Instant};

use prism_meter::{CallDecision, CallHeld, CallRequest};
use prism_types::model::{
    Admission, AdmissionRequest, CallContext, CallId, CallRefusal, RefusalCause, Reservation,
};
use prism_types::{Id, TimeMs};

use super::queues::{AdmissionQueues, AskedCall, CallQueue, WaitingCall, too_many_calls};
use super::{LinkId, MeterPhase, MeterTable, ToMeter};
use crate::meter_state::{CallOrigin, UnfinishedCall};

/// The most unfinished calls of one meter.
pub(crate) const OPEN_CALLS_MAX: usize = 8_192;
/// The leader takes 64 concurrent requests from a node, and refuses the rest.
const REQUESTS_MAX: usize = 16;
const RETRY_MIN: Duration = Duration::from_millis(10);
/// A waiting call asks at least this often, so that it notices a raised limit.
const RETRY_MAX: Duration = Duration::from_secs(2);
const RETRY_AFTER_FAILURE: Duration = Duration::from_millis(250);

impl MeterTable {
    pub(crate) fn on_begin(
        &mut self,
        (link, id): (LinkId, Id),
        request: CallRequest,
        (started, context): (TimeMs, CallContext),
        now: Instant,
    ) {
        let meter = self.meters.get_mut(&id);
        let Some(meter) = meter.filter(|meter| meter.phase == MeterPhase::Connected(link)) else {
            return;
        };
        let (owner, number) = (meter.state.identity.owner, request.number);
        let is_full = meter.state.open.len() >= OPEN_CALLS_MAX;
        let origin = CallOrigin {
            provider: request.provider,
            model: request.model.clone(),
            started,
            context,
        };
        let unfinished = UnfinishedCall {
            reserved: Reservation::default(),
            is_admitted: false,
            origin: Some(origin),
        };
        meter.state.add_call(number, unfinished);
        let mut call = WaitingCall {
            id: CallId { meter: id, number },
            request,
            arrived: now,
            price: None,
        };
        self.reserve(&mut call);
        if is_full {
            self.decide(&call, Some(too_many_calls()));
        } else if self.is_unlimited(owner) {
            self.decide(&call, None);
        } else {
            let queue = self.admissions.by_owner.entry(owner);
            let queue = queue.or_insert_with(|| CallQueue::new(now));
            queue.calls.push_back(call);
            self.replies
                .push((link, ToMeter::Held(CallHeld { held: number })));
        }
    }

    /// Derives a call's reservation from the current prices.
    fn reserve(&mut self, call: &mut WaitingCall) {
        call.price = prism_model_prices::price_of(&call.request.model, &self.prices);
        let meter = self.meters.get_mut(&call.id.meter);
        if let Some(open) = meter.and_then(|it| it.state.open.get_mut(&call.id.number)) {
            open.reserved = call.request.bounds.reservation(call.price.as_ref());
        }
    }

    fn decide(&mut self, call: &WaitingCall, refusal: Option<CallRefusal>) {
        let CallId { meter: id, number } = call.id;
        let Some(meter) = self.meters.get_mut(&id) else {
            return;
        };
        let state = &mut meter.state;
        let (MeterPhase::Connected(link), Some(open)) = (meter.phase, state.open.get_mut(&number))
        else {
            return;
        };
        open.is_admitted = refusal.is_none();
        let context = open.origin.as_ref().map(|origin| origin.context.clone());
        let terms = self.terms.get(&state.identity.owner);
        let decision = CallDecision {
            number,
            refusal,
            price: call.price,
            reserved: open.reserved,
            context: context.unwrap_or_default(),
            is_limited: terms.is_none_or(|terms| terms.is_limited),
        };
        if let Some(refusal) = &decision.refusal {
            state.open.remove(&number);
            state.refusal = Some(refusal.message.clone());
        }
        self.reply(link, decision);
    }

    /// Admits the waiting calls of an owner that has no limit.
    pub(super) fn admit_all(&mut self, owner: Id) {
        let queue = self.admissions.by_owner.remove(&owner);
        for mut call in queue.into_iter().flat_map(|queue| queue.calls) {
            self.reserve(&mut call);
            self.decide(&call, None);
        }
    }

    pub(super) fn refuse_overdue_calls(&mut self, now: Instant) {
        let mut overdue = Vec::new();
        self.admissions.by_owner.retain(|_, queue| {
            overdue.extend(std::iter::from_fn(|| queue.pop_overdue(now)));
            !queue.calls.is_empty()
        });
        for (call, refusal) in overdue {
            self.decide(&call, Some(refusal));
        }
    }

    /// The owners that may ask the leader, and when. The prices arrive with an owner's first terms.
    fn askers(&self) -> impl Iterator<Item = (Instant, Id)> {
        let AdmissionQueues { by_owner, asking } = &self.admissions;
        let may_ask = |owner: &Id| {
            asking.len() < REQUESTS_MAX
                && !asking.contains_key(owner)
                && self.terms.contains_key(owner)
        };
        let queues = by_owner.iter().filter(move |(owner, _)| may_ask(owner));
        queues.map(|(owner, queue)| (queue.ask_at, *owner))
    }

    pub(super) fn take_requests(&mut self, now: Instant) -> Vec<AdmissionRequest> {
        let mut due = Vec::from_iter(self.askers().filter(|(at, _)| *at <= now));
        due.sort_unstable();
        due.truncate(REQUESTS_MAX.saturating_sub(self.admissions.asking.len()));
        let owners = due.into_iter().map(|(_, owner)| owner);
        owners.filter_map(|owner| self.ask(owner)).collect()
    }

    fn ask(&mut self, owner: Id) -> Option<AdmissionRequest> {
        let mut queue = self.admissions.by_owner.remove(&owner)?;
        let call = queue.calls.front_mut()?;
        self.reserve(call);
        let request = AdmissionRequest {
            snapshot: self.meters.get(&call.id.meter)?.snapshot(),
            number: call.id.number,
            model: call.request.model.clone(),
            is_meterable: call.request.is_meterable,
        };
        let asked = AskedCall {
            id: call.id,
            is_outdated: false,
        };
        self.admissions.asking.insert(owner, asked);
        self.admissions.by_owner.insert(owner, queue);
        Some(request)
    }

    /// Takes the result of a [`super::HubStep::Ask`], which is `None` if the leader did not answer.
    pub(crate) fn on_admission(&mut self, owner: Id, answer: Option<Admission>, now: Instant) {
        let Some(asked) = self.admissions.asking.remove(&owner) else {
            return;
        };
        let queue = self.admissions.by_owner.get_mut(&owner);
        let is_first = |queue: &CallQueue| queue.calls.front().is_some_and(|it| it.id == asked.id);
        let Some(queue) = queue.filter(|queue| is_first(queue)) else {
            // The call has ended, so the leader must release what it may have reserved.
            return self.report_change(asked.id.meter);
        };
        let Some(answer) = answer else {
            queue.ask_at = now + RETRY_AFTER_FAILURE;
            return;
        };
        (queue.last_answer, queue.ask_at) = (now, now);
        let refusal = match answer {
            Admission::Granted => None,
            Admission::Refused(refusal) => Some(refusal),
            Admission::Later(delay, obstacle) => {
                if obstacle.cause == RefusalCause::BudgetSpent {
                    queue.last_held = now;
                }
                if !(asked.is_outdated && obstacle.cause == RefusalCause::BudgetReserved) {
                    queue.ask_at += Duration::from_millis(delay.0).clamp(RETRY_MIN, RETRY_MAX);
                }
                queue.obstacle = Some(obstacle);
                return;
            }
        };
        let call = queue.calls.pop_front();
        if queue.calls.is_empty() {
            self.admissions.by_owner.remove(&owner);
        }
        if let Some(call) = call {
            self.decide(&call, refusal);
        }
    }

    pub(super) fn next_admission_time(&self) -> Option<Instant> {
        let queues = self.admissions.by_owner.values();
        let deadlines = queues.filter_map(CallQueue::deadlines);
        let deadlines = deadlines.map(|(for_leader, for_limit)| for_leader.min(for_limit));
        deadlines.chain(self.askers().map(|(at, _)| at)).min()
    }
}
