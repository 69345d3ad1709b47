//! Starts a step that may be retried on a ticket, without asking the leader.
//!
//! The step's begin travels with the run's next call, which is usually its `finish`. A ticket that
//! has not gone with a call by the end of its life is sent alone.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prism_agents::{Digest, JournalNames, OnCrash, StepTicket};
use prism_api::agent::{self as api, AgentCall, AgentReply, StepCall, StepState, StepView};
use prism_protocol::{HostCall, HostReply, TicketRequest, TicketedStep};
use prism_types::{Millis, TimeMs};
use tokio::time::{Instant, sleep_until};

use crate::run::HostedRun;
use crate::ticket_file::TicketFile;

/// The host does not see which names a stash drops, so it replaces its list after this many more.
const ADDED_NAMES_MAX: usize = 20_000;

/// The events between the granting `finish` and a step that directly follows it: the end of that
/// call, and the start of `step`.
const EVENTS_BEFORE_USE: u64 = 2;

/// The ticket of a run, and the knowledge that its use needs.
pub(crate) struct RunTickets {
    /// Whether the program has requested a step that suits a ticket.
    is_wanted: bool,
    /// The names that the leader has listed, and those that the run has used since it wants tickets.
    names: JournalNames,
    /// The count at which `names` is replaced. It is 0 until the leader has sent its list.
    names_max: usize,
    /// Present until the leader has confirmed that the ticket is spent or returned.
    held: Option<HeldTicket>,
    is_watched: bool,
    file: TicketFile,
}

struct HeldTicket {
    ticket: StepTicket,
    expires: Instant,
    /// The run's activity epoch when the host requested the ticket.
    epoch: u64,
    step: Option<(TicketedStep, Instant)>,
}

/// The ticket's part in one request.
pub(crate) struct TicketExchange {
    spent: Option<u64>,
    epoch: u64,
}

impl RunTickets {
    pub fn new(file: TicketFile) -> Self {
        Self {
            is_wanted: false,
            names: JournalNames::default(),
            names_max: 0,
            held: None,
            is_watched: false,
            file,
        }
    }

    fn note_names(&mut self, call: &AgentCall) {
        match call {
            AgentCall::Step(step) => self.names.insert(&step.name),
            AgentCall::CancelSteps(cancel) => {
                let fiber = cancel.fiber.as_ref().map(|fiber| format!("{fiber}/"));
                for name in cancel.steps.iter().flatten().chain(&fiber) {
                    self.names.insert(name);
                }
            }
            _ => {}
        }
    }

    fn forget(&mut self, number: Option<u64>) {
        self.held.take_if(|it| Some(it.ticket.number) == number);
    }
}

fn suits_ticket(step: &StepCall) -> bool {
    let on_crash = match step.on_crash {
        api::OnCrash::Park => OnCrash::Park,
        api::OnCrash::Retry => OnCrash::Retry,
    };
    step.action.is_none()
        && !step.patch
        && StepTicket::suits(on_crash, step.max_attempts, step.writes)
}

/// Whether a call leaves the journal alone, so that it needs no order with a ticketed step.
fn is_report(call: &HostCall) -> bool {
    matches!(
        call,
        HostCall::Status
            | HostCall::Usage { .. }
            | HostCall::Warn { .. }
            | HostCall::SaveBlocked { .. }
    )
}

impl HostedRun {
    /// Starts a new step if the run has a ticket for it. The step's name must be locked.
    pub fn begin_on_ticket(&self, step: &StepCall) -> Option<StepView> {
        if !suits_ticket(step) || !self.turns_supported.load(Ordering::Relaxed) {
            return None;
        }
        let (epoch, now) = (self.activity.borrow().epoch, Instant::now());
        let turn = self.turn_of_new_step(&step.name);
        let mut guard = self.tickets.lock();
        let tickets = &mut *guard;
        tickets.is_wanted = true;
        let held = tickets.held.as_mut()?;
        // Any other call may have changed the stashes, or cancelled the step.
        let is_valid = epoch == held.epoch + EVENTS_BEFORE_USE
            && now < held.expires
            && !self.suspending.load(Ordering::SeqCst)
            && tickets.names_max > 0
            && !tickets.names.may_cover(&step.name);
        let ticket = is_valid.then_some(&held.ticket)?;
        let key = ticket.effect_key(self.config.agent, &step.name, step.stash)?;
        let started = without_input(step);
        tickets.file.write(ticket.number, &started).ok()?;
        tickets.names.insert(&step.name);
        (held.ticket.is_usable, held.step) = (false, Some((started, now)));
        let time = SystemTime::now().duration_since(UNIX_EPOCH);
        Some(StepView {
            name: step.name.clone(),
            kind: "local".to_owned(),
            state: StepState::Running,
            attempt: 1,
            effect_key: key.to_string(),
            turn,
            preview: step.preview.clone().filter(|text| !text.is_empty()),
            result: None,
            error: None,
            started: TimeMs(time.unwrap_or_default().as_millis() as u64),
            finished: None,
            sequence: None,
            job: None,
        })
    }

    /// Returns the ticket fields of a request. An unused ticket is void from now on.
    pub fn ticket_request(&self, call: &HostCall) -> (Option<Box<TicketRequest>>, TicketExchange) {
        let program = match call {
            HostCall::Program(call) => Some(&**call),
            _ => None,
        };
        let (epoch, is_alone) = {
            let activity = self.activity.borrow();
            let is_alone =
                matches!(program, Some(AgentCall::Finish(it)) if activity.is_alone(&it.name));
            (activity.epoch, is_alone)
        };
        let (mut tickets, mut request) = (self.tickets.lock(), TicketRequest::default());
        if let Some(call) = program.filter(|_| tickets.is_wanted) {
            tickets.note_names(call);
            request.renews = is_alone;
            if is_alone && tickets.names.count() >= tickets.names_max {
                (tickets.names, tickets.names_max) = (JournalNames::default(), 0);
                request.needs_names = true;
            }
        }
        if let Some(held) = tickets.held.as_mut().filter(|_| !is_report(call)) {
            held.ticket.is_usable = false;
            request.spent = Some(held.ticket.number);
            request.step = held.step.as_ref().map(|(step, since)| TicketedStep {
                age: Millis(since.elapsed().as_millis() as u64),
                ..step.clone()
            });
        }
        let spent = request.spent;
        let request = (request.renews || spent.is_some()).then(|| Box::new(request));
        (request, TicketExchange { spent, epoch })
    }

    /// Notes that the leader has accepted a request, and takes the ticket out of its reply.
    pub fn take_ticket(&self, exchange: &TicketExchange, mut reply: HostReply) -> HostReply {
        let mut tickets = self.tickets.lock();
        tickets.forget(exchange.spent);
        if let HostReply::Ticketed(grant) = reply {
            if let Some(names) = grant.names {
                tickets.names.merge(names);
                tickets.names_max = tickets.names.count() + ADDED_NAMES_MAX;
            }
            tickets.held = Some(HeldTicket {
                ticket: grant.ticket,
                expires: Instant::now() + Duration::from_millis(grant.life.0),
                epoch: exchange.epoch,
                step: None,
            });
            reply = grant.reply;
        } else if let HostReply::Program(reply) | HostReply::Unmasked(reply, _) = &reply
            && let (AgentReply::Step(step), true) = (&**reply, tickets.is_wanted)
        {
            // The leader may have held this request since before it listed the names.
            tickets.names.insert(&step.name);
        }
        reply
    }

    /// Settles the run's tickets when they expire. One task serves an unbroken series of them.
    pub fn watch_tickets(self: &Arc<Self>) {
        let mut tickets = self.tickets.lock();
        if tickets.held.is_none() || std::mem::replace(&mut tickets.is_watched, true) {
            return;
        }
        let run = self.clone();
        prism_spawn::task(self.released.clone().run_until_cancelled_owned(async move {
            while let Some(expires) = run.next_expiry() {
                match Instant::now() < expires {
                    true => sleep_until(expires).await,
                    false => run.settle_ticket().await,
                }
            }
        }));
    }

    fn next_expiry(&self) -> Option<Instant> {
        let mut tickets = self.tickets.lock();
        tickets.is_watched = tickets.held.is_some();
        tickets.held.as_ref().map(|held| held.expires)
    }

    /// Records the step that started on the run's ticket, or returns the ticket.
    pub async fn settle_ticket(&self) {
        let number = (self.tickets.lock().held.as_ref()).map(|held| held.ticket.number);
        if number.is_some() {
            self.notify(HostCall::Ticket).await;
            self.tickets.lock().forget(number);
        }
    }

    /// Settles the ticket that the previous daemon held.
    pub async fn adopt_ticket(&self, number: u64) {
        let now = Instant::now();
        let step = self.tickets.lock().file.read(number);
        self.tickets.lock().held = Some(HeldTicket {
            ticket: StepTicket {
                number,
                is_usable: false,
                stashes: Vec::new(),
            },
            expires: now,
            epoch: 0,
            step: step.map(|step| (step, now)),
        });
        self.settle_ticket().await;
    }
}

/// Replaces the input with its digest, because the input may be large or hold a secret.
fn without_input(step: &StepCall) -> TicketedStep {
    TicketedStep {
        input: Digest::of(step.canonical_input().as_bytes()),
        age: Millis(0),
        call: StepCall {
            name: step.name.clone(),
            input: None,
            preview: step.preview.clone(),
            token: step.token.clone(),
            backoff: step.backoff.clone(),
            defined: None,
            action: None,
            ..*step
        },
    }
}
