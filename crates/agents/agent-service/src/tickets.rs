//! Serves the calls with which a host spends, returns or requests a ticket.

use prism_agents::{
    AgentCommand, BlobRef, CommandReply, ProgramCall, SpentTicket, StepAction, TicketCall,
};
use prism_api::agent::{AgentCall, FinishBody};
use prism_protocol::{HostCall, HostReply, TicketGrant, TicketRequest};
use prism_state::State;
use prism_types::{Millis, NodeId, Reason};

use crate::blocked_saves::SavedItem;
use crate::calls::begin_step;
use crate::hosts::host_reply;
use crate::{AgentService, CallContext, Result};

/// Bounds how long after a pause a step can still start, and how long a running step is invisible.
const TICKET_LIFE: Millis = Millis(50);

impl AgentService {
    /// `directory` is already durable.
    pub(crate) async fn answer_with_ticket(
        &self,
        node: NodeId,
        context: CallContext,
        call: HostCall,
        directory: Option<BlobRef>,
        request: TicketRequest,
    ) -> Result<HostReply> {
        let caller = context.caller;
        let mut ticket = Box::new(TicketCall {
            spent: self.spent_ticket(&context, &request).await?,
            ..TicketCall::default()
        });
        let call = match call {
            HostCall::Program(call) => match (SavedItem::of(&call), *call) {
                (Some(item), AgentCall::Finish(body)) => {
                    ticket.renews = request.renews && self.has_replayed_all(caller).await;
                    let finish = self.finish_with_ticket(&context, *body, directory, ticket);
                    let reply = self.blocked.observe(caller, item, finish.await)?;
                    return Ok(self.add_names(&context, reply, &request).await);
                }
                (_, call) => HostCall::Program(Box::new(call)),
            },
            call => call,
        };
        let has_step = ticket.spent.as_ref().is_some_and(|it| it.step.is_some());
        let spend = self.propose(AgentCommand::Program(caller, ProgramCall::Ticket(ticket)));
        let is_alone = call == HostCall::Ticket;
        let answer = Box::pin(self.answer_host(node, context, call, directory));
        if has_step || is_alone {
            // The call may name the step, or depend on its being open.
            spend.await?;
            return answer.await;
        }
        // Both share a commit. If only the return fails, the ticket merely counts as lost.
        futures::future::join(spend, answer).await.1
    }

    async fn spent_ticket(
        &self,
        context: &CallContext,
        request: &TicketRequest,
    ) -> Result<Option<SpentTicket>> {
        let Some(number) = request.spent else {
            return Ok(None);
        };
        let mut step = None;
        if let Some(started) = &request.step {
            let (call, input) = (&started.call, started.input);
            let options = self.step_options(call).await?;
            let begin = begin_step(context, call, input, options, StepAction::Local);
            step = Some((begin, started.age));
        }
        Ok(Some(SpentTicket { number, step }))
    }

    async fn finish_with_ticket(
        &self,
        context: &CallContext,
        body: FinishBody,
        directory: Option<BlobRef>,
        mut call: Box<TicketCall>,
    ) -> Result<HostReply> {
        let (finish, sent) = self
            .finish_step(context, body, Reason::StepFailed, directory)
            .await?;
        call.finish = Some(finish);
        let command = AgentCommand::Program(context.caller, ProgramCall::Ticket(call));
        let (reply, ticket) = match self.propose(command).await? {
            CommandReply::Ticketed(step, ticket) => (CommandReply::Step(step), Some(ticket)),
            reply => (reply, None),
        };
        let reply = self.finish_reply(context, reply, sent).await?;
        let (reply, names) = (host_reply(reply), None);
        Ok(match ticket {
            Some(ticket) => HostReply::Ticketed(Box::new(TicketGrant {
                reply,
                ticket,
                life: TICKET_LIFE,
                names,
            })),
            None => reply,
        })
    }

    async fn add_names(
        &self,
        context: &CallContext,
        mut reply: HostReply,
        request: &TicketRequest,
    ) -> HostReply {
        if let (HostReply::Ticketed(grant), true) = (&mut reply, request.needs_names) {
            let names = |s: &State| s.agents().journal_names(context.caller.agent);
            grant.names = Some(self.control.read(names).await);
        }
        reply
    }
}
