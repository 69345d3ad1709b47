//! Models the host's use of tickets: a step that may be retried runs before the leader knows of it.

use prism_agents::{BeginStep, FinishStep, ProgramCall, SpentTicket, StepTicket, TicketCall};
use prism_types::{Id, Millis};

use super::AgentTimer;
use super::program::{NextAction, Program, WORK};
use crate::sim::Sim;

/// A step that has started on a ticket.
#[derive(Clone, Debug)]
pub struct TicketedStart {
    ticket: u64,
    begin: BeginStep,
    effect_key: Id,
}

/// Wraps an outcome in a request for the next ticket.
pub(super) fn renewal(spent: Option<SpentTicket>, finish: FinishStep) -> ProgramCall {
    ProgramCall::Ticket(Box::new(TicketCall {
        spent,
        finish: Some(finish),
        renews: true,
    }))
}

fn alone(spent: SpentTicket) -> ProgramCall {
    ProgramCall::Ticket(Box::new(TicketCall {
        spent: Some(spent),
        ..TicketCall::default()
    }))
}

impl Program {
    /// Starts the next step on the ticket, or returns the ticket.
    pub(super) fn use_ticket(&mut self, sim: &mut Sim, ticket: &StepTicket) -> NextAction {
        let (number, next) = (ticket.number, self.next_call(sim));
        if let ProgramCall::Begin(begin) = &next
            && begin.suits_ticket()
            && let Some(effect_key) = ticket.effect_key(self.identity.id, &begin.name, begin.stash)
        {
            let start = TicketedStart {
                ticket: number,
                begin: (**begin).clone(),
                effect_key,
            };
            return (1, AgentTimer::TicketedEffect(Box::new(start)));
        }
        self.after_ticket = Some(next);
        (1, alone(SpentTicket { number, step: None }).into())
    }

    /// Runs the body of a ticketed step. Some are slow enough for their begin to go first.
    pub(super) fn execute_ticketed(&mut self, sim: &mut Sim, start: TicketedStart) -> NextAction {
        sim.sometimes("an agent's step started on a ticket");
        let finish = self.run_body(sim, &start.begin.name, 1, start.effect_key);
        let spent = SpentTicket {
            number: start.ticket,
            step: Some((start.begin, Millis(0))),
        };
        let mut call = renewal(Some(spent.clone()), finish);
        if sim.instance_rng.permille(300) {
            self.after_ticket = Some(std::mem::replace(&mut call, alone(spent)));
        }
        (sim.instance_rng.below(WORK), call.into())
    }
}
