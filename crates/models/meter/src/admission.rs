//! Asks the hub whether a call may be sent, and decides alone while the hub is away.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use prism_types::model::{CallContext, CallRefusal, PriceOverrides, RefusalCause};
use tokio::sync::oneshot::Receiver;
use tokio::time::{Instant, timeout, timeout_at};

use crate::{CallDecision, CallRequest, Meter};

/// How long a call waits for an absent hub if a limit may apply.
const ABSENCE_MAX: Duration = Duration::from_secs(60);
/// How long a call waits for a connected hub if no limit is known.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Keeps the greeting and the journal's header within the limit of a line.
const OPEN_CALLS_MAX: usize = 4_096;
/// The program selects the model names, so the remembered prices need a bound.
const PRICES_MAX: usize = 256;

enum Answer {
    Decided(Box<CallDecision>),
    Silent,
    Disconnected,
}

/// Ends the call if the program leaves while it waits.
struct WaitingCall<'a> {
    meter: &'a Meter,
    number: u64,
    is_unanswered: bool,
}

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        self.meter.hub.forget(self.number);
        if self.is_unanswered {
            self.meter.end(self.number, None);
        }
    }
}

impl Meter {
    /// Gives the call its number. The caller must end that number, or send the call, before it yields.
    pub(crate) async fn admit(&self, mut request: CallRequest) -> CallDecision {
        let (hub, mut deadline) = (&self.hub, Instant::now() + ABSENCE_MAX);
        loop {
            // The hub forgets a disconnected meter without a journal, and would not look for its calls.
            if !self.ledger.borrow().journal.is_open() {
                hub.is_unlimited.set(false);
            }
            if !hub.is_unlimited.get() {
                let _ = timeout_at(
                    deadline,
                    hub.until(|it| it.is_connected() || it.is_closing()),
                )
                .await;
            }
            // A greeting declares all earlier numbers finished, so each question has a new one.
            request.number = self.ledger.borrow_mut().next_number();
            if self.ledger.borrow().sent.len() + hub.waiting_calls() >= OPEN_CALLS_MAX {
                let message = format!(
                    "this run has {OPEN_CALLS_MAX} model calls in progress; make fewer at a time"
                );
                return self.decide(&request, Some((RefusalCause::RateLimited, &message)));
            }
            if !hub.is_connected() || hub.is_closing() {
                return self.decide_alone(&request);
            }
            let mut waiting = WaitingCall {
                meter: self,
                number: request.number,
                is_unanswered: true,
            };
            let is_held = Rc::new(Cell::new(false));
            let receiver = hub.ask(request.clone(), is_held.clone());
            let answer = self.answer(receiver, &is_held, deadline).await;
            waiting.is_unanswered = false;
            match answer {
                Answer::Decided(decision) => {
                    self.remember_price(request.model, &decision);
                    return *decision;
                }
                Answer::Silent => {
                    hub.is_silent.set(true);
                    return self.decide_alone(&request);
                }
                Answer::Disconnected if is_held.get() => deadline = Instant::now() + ABSENCE_MAX,
                Answer::Disconnected => {}
            }
        }
    }

    async fn answer(
        &self,
        mut receiver: Receiver<CallDecision>,
        is_held: &Cell<bool>,
        deadline: Instant,
    ) -> Answer {
        let patience = if self.hub.is_silent.get() {
            Duration::ZERO
        } else {
            SILENCE_MAX
        };
        let mut received = timeout(patience, &mut receiver).await;
        if received.is_err() && !self.hub.is_unlimited.get() {
            received = timeout_at(deadline, &mut receiver).await;
        }
        // The hub has its own deadlines, and holds a paused agent's call without one.
        if received.is_err() && is_held.get() {
            received = Ok(receiver.await);
        }
        match received {
            Ok(Ok(decision)) => Answer::Decided(Box::new(decision)),
            Ok(Err(_)) => Answer::Disconnected,
            Err(_) => Answer::Silent,
        }
    }

    fn decide_alone(&self, request: &CallRequest) -> CallDecision {
        let message = match (self.hub.is_closing(), self.hub.is_unlimited.get()) {
            (true, _) => "the run has ended",
            (false, true) => return self.decide(request, None),
            (false, false) => {
                "this node's daemon has not answered for 60 s, so the limits on model calls cannot be checked; check that it runs"
            }
        };
        self.decide(request, Some((RefusalCause::Unavailable, message)))
    }

    fn decide(&self, request: &CallRequest, refusal: Option<(RefusalCause, &str)>) -> CallDecision {
        let known = self.prices.borrow().get(&request.model).copied();
        let built_in = || prism_model_prices::price_of(&request.model, &PriceOverrides::new());
        let price = known.unwrap_or_else(built_in);
        CallDecision {
            number: request.number,
            refusal: refusal.map(|(cause, message)| CallRefusal {
                cause,
                message: message.to_owned(),
            }),
            price,
            reserved: request.bounds.reservation(price.as_ref()),
            context: CallContext::default(),
            is_limited: !self.hub.is_unlimited.get(),
        }
    }

    fn remember_price(&self, model: String, decision: &CallDecision) {
        let mut prices = self.prices.borrow_mut();
        if decision.refusal.is_none() && (prices.len() < PRICES_MAX || prices.contains_key(&model))
        {
            prices.insert(model, decision.price);
        }
    }
}
