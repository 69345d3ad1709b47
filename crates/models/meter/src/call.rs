//! A call that was admitted, from sending it to settling it exactly once.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::StatusCode;
use prism_model_wire::{ModelRequest, ReplyReader, ReplyUsage, ServerTimes};
use prism_types::model::{CallMetering, ModelCall, ModelOperation, ModelPrice, TokenCounts};

use crate::capture::{Capture, masked_bodies};
use crate::{CallDecision, Meter};

const MAXIMUM_NOTE: &str =
    "under a limit, it counts as its maximum, which a lower `max_tokens` reduces";

/// Why a call is settled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending<'a> {
    Complete,
    /// The server did not deliver the whole reply, for this reason.
    Interrupted(&'a str),
    /// The meter stopped reading while the server was still working, for this reason.
    Abandoned(&'a str),
}

pub(crate) struct CallProgress {
    /// `None` once the call is settled.
    record: Option<Box<ModelCall>>,
    request: ModelRequest,
    price: Option<ModelPrice>,
    /// Whether a limit applies, so that the charge must cover all that the server can bill.
    is_limited: bool,
    sent_at: Instant,
    /// When the server last reported more output tokens, or else `sent_at`.
    reported_at: Instant,
    /// Whether the meter reads on, although the program has disconnected.
    is_abandoned: bool,
    /// Whether the connection took the request's body. Until then, the server cannot charge for it.
    is_delivered: Rc<Cell<bool>>,
    /// The server's own status.
    status: Option<StatusCode>,
    is_undecodable: bool,
    reader: ReplyReader,
    bodies: Option<[Capture; 2]>,
}

/// Settles the call when it is dropped, unless that happened before.
pub(crate) struct ActiveCall {
    meter: Rc<Meter>,
    progress: Rc<RefCell<CallProgress>>,
}

/// Observes a call without keeping it from being settled.
#[derive(Clone)]
pub(crate) struct CallWatch(Rc<RefCell<CallProgress>>);

impl CallWatch {
    /// Whether the usage is still to come, and closing the connection would not lower the charge.
    pub(crate) fn is_worth_reading(&self) -> bool {
        let call = self.0.borrow();
        let is_generating = call.request.is_stream && !call.reader.has_all_output(&call.request);
        let is_stoppable = is_generating && !call.is_limited;
        let is_open = call.record.is_some() && call.is_delivered.get();
        is_open && call.request.is_meterable && !is_stoppable
    }

    pub(crate) fn mark_abandoned(&self) {
        self.0.borrow_mut().is_abandoned = true;
    }
}

impl ActiveCall {
    pub(crate) fn begin(
        meter: Rc<Meter>,
        record: Box<ModelCall>,
        request: ModelRequest,
        decision: &CallDecision,
        request_body: Option<Capture>,
    ) -> Self {
        let progress = Rc::new(RefCell::new(CallProgress {
            reader: ReplyReader::new(record.provider),
            record: Some(record),
            request,
            price: decision.price,
            is_limited: decision.is_limited,
            sent_at: Instant::now(),
            reported_at: Instant::now(),
            is_abandoned: false,
            is_delivered: Rc::default(),
            status: None,
            is_undecodable: false,
            bodies: request_body.map(|request| [request, Capture::default()]),
        }));
        let sent = (decision.reserved, progress.clone());
        meter.ledger.borrow_mut().sent.insert(decision.number, sent);
        Self { meter, progress }
    }

    pub(crate) fn watch(&self) -> CallWatch {
        CallWatch(self.progress.clone())
    }

    pub(crate) fn delivery_flag(&self) -> Rc<Cell<bool>> {
        self.progress.borrow().is_delivered.clone()
    }

    /// Notes the server's status. Returns whether the reply has an event that the client must not get.
    pub(crate) fn respond(&self, status: StatusCode) -> bool {
        let progress = &mut *self.progress.borrow_mut();
        progress.status = Some(status);
        let hides_usage = status.is_success() && progress.request.usage_edit.is_some();
        if hides_usage {
            progress.reader.hide_usage_event();
        }
        hides_usage
    }

    /// Reads decoded bytes of the reply, and returns those for the client.
    pub(crate) fn read(&self, chunk: Bytes, is_last: bool) -> Bytes {
        let mut progress = self.progress.borrow_mut();
        let CallProgress {
            reader,
            record,
            bodies,
            sent_at,
            reported_at,
            ..
        } = &mut *progress;
        if let Some([_, response]) = bodies {
            response.add(&chunk);
        }
        let output_of = |reader: &ReplyReader| reader.reported().map_or(0, |it| it.output);
        let reported_before = output_of(reader);
        let mut passed = match reader.read(&chunk) {
            Cow::Borrowed(_) => chunk.clone(),
            Cow::Owned(passed) => passed.into(),
        };
        if output_of(reader) > reported_before {
            *reported_at = Instant::now();
        }
        if let Some(record) = record
            .as_mut()
            .filter(|_| reader.is_stream() && reader.has_output())
        {
            record
                .first_token_us
                .get_or_insert_with(|| micros_since(*sent_at));
        }
        if is_last && let held @ [_, ..] = &reader.flush()[..] {
            passed = [&passed[..], held].concat().into();
        }
        // A client may exit at the last event, and its next call must see this one's cost.
        let is_finished = is_last || reader.is_finished();
        drop(progress);
        if is_finished {
            self.settle(Ending::Complete);
        }
        passed
    }

    pub(crate) fn forget_usage_edit(&self) {
        self.progress.borrow_mut().request.usage_edit = None;
    }

    pub(crate) fn mark_undecodable(&self) {
        self.progress.borrow_mut().is_undecodable = true;
    }

    /// Settles a call to which the program gets Prism's error instead of the server's response.
    pub(crate) fn fail(&self, status: u16, message: &str) {
        if let Some(record) = &mut self.progress.borrow_mut().record {
            record.status = Some(status);
        }
        self.settle(Ending::Interrupted(message));
    }

    pub(crate) fn settle(&self, ending: Ending<'_>) {
        self.progress.borrow_mut().settle(&self.meter, ending);
    }
}

impl Drop for ActiveCall {
    fn drop(&mut self) {
        self.settle(Ending::Abandoned(
            "the program disconnected before the reply ended",
        ));
    }
}

impl CallProgress {
    pub(crate) fn settle(&mut self, meter: &Meter, ending: Ending<'_>) {
        let Some(mut record) = self.record.take() else {
            return;
        };
        let usage = self.usage(ending, record.first_token_us);
        (record.metering, record.tokens) = match usage {
            ReplyUsage::Reported(tokens) => (CallMetering::Reported, tokens),
            ReplyUsage::Estimated(tokens) => (CallMetering::Estimated, tokens),
            ReplyUsage::Unmetered(_) => (CallMetering::Unmetered, TokenCounts::default()),
        };
        let price = self
            .price
            .filter(|_| record.metering != CallMetering::Unmetered);
        record.cost = price.map(|price| price.cost(record.tokens));
        let is_abandoned = self.is_abandoned || matches!(ending, Ending::Abandoned(_));
        let is_maximum =
            self.is_limited && is_abandoned && record.metering == CallMetering::Estimated;
        if is_maximum {
            self.charge_maximum(&mut record);
        }
        record.status = self.status.map(|it| it.as_u16()).or(record.status);
        record.response_model = self.reader.model().map(str::to_owned);
        record.is_stream = self.reader.is_stream();
        record.latency_us = micros_since(self.sent_at);
        let mut notes = Vec::from_iter(self.note(usage, ending, record.operation));
        notes.extend(is_maximum.then(|| MAXIMUM_NOTE.to_owned()));
        notes.extend(record.message.take());
        if let Some(bodies) = self.bodies.take() {
            match masked_bodies(bodies, meter.keys(), &meter.secrets_dir) {
                Ok(bodies) => record.bodies = Some(Box::new(bodies)),
                Err(error) => notes.push(format!(
                    "the bodies cannot be masked, so they are not kept: {error}"
                )),
            }
        }
        record.message = (!notes.is_empty()).then(|| notes.join("; "));
        meter.end(record.id.number, Some(record));
    }

    /// Raises an estimate to the call's reservation. No estimate bounds a model's hidden reasoning.
    fn charge_maximum(&self, record: &mut ModelCall) {
        let (bounds, price) = (self.request.bounds, self.price.as_ref());
        let (input, output) = bounds.max_tokens(price);
        record.tokens.input = record.tokens.input.max(input);
        record.tokens.output = record.tokens.output.max(output);
        let cost = price.map(|price| price.cost(record.tokens));
        record.cost = cost.max(bounds.reservation(price).cost);
    }

    fn usage(&self, ending: Ending<'_>, first_token_us: Option<u64>) -> ReplyUsage {
        let is_unread = match ending {
            Ending::Complete => false,
            Ending::Interrupted(_) => self.is_abandoned && self.is_limited,
            Ending::Abandoned(_) => true,
        };
        match self.status {
            None if !self.is_delivered.get() => ReplyUsage::Reported(TokenCounts::default()),
            Some(status) if !status.is_success() => {
                ReplyUsage::Reported(self.reader.reported().unwrap_or_default())
            }
            _ if !self.request.is_meterable => {
                ReplyUsage::Unmetered("Prism cannot meter this request")
            }
            _ if self.is_undecodable => ReplyUsage::Unmetered("the reply cannot be decompressed"),
            _ if is_unread => {
                let until_output = first_token_us.map(Duration::from_micros);
                let times = ServerTimes {
                    until_output: until_output.unwrap_or_else(|| self.sent_at.elapsed()),
                    since_report: self.reported_at.elapsed(),
                };
                let price = self.price.as_ref();
                self.reader.abandoned_usage(&self.request, price, times)
            }
            _ => self.reader.usage(&self.request, ending == Ending::Complete),
        }
    }

    fn note(
        &self,
        usage: ReplyUsage,
        ending: Ending<'_>,
        operation: ModelOperation,
    ) -> Option<String> {
        let note = match (usage, self.reader.error(), ending) {
            (ReplyUsage::Unmetered(reason), ..)
            | (_, None, Ending::Interrupted(reason) | Ending::Abandoned(reason)) => reason,
            (_, Some(error), _) => return Some(format!("the server reported `{error}`")),
            (ReplyUsage::Estimated(_), ..)
                if self.reader.reported().is_some_and(|it| it.input == 0) =>
            {
                "the server reported zero input tokens"
            }
            (ReplyUsage::Estimated(_), ..) if operation == ModelOperation::Embeddings => {
                "the server reports no usage for embeddings"
            }
            (ReplyUsage::Estimated(_), ..) => "the stream ended before its last event",
            (ReplyUsage::Reported(_), ..) if self.is_abandoned => {
                "the program disconnected, and the server finished the call"
            }
            (ReplyUsage::Reported(_), ..) => return None,
        };
        Some(note.to_owned())
    }
}

fn micros_since(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX)
}
