//! `agent send` and `agent call`.

use std::time::{Duration, Instant};

use clap::Args;
use prism_api::agent::{
    AgentBlocked, CallBody, CallState, MessageBody, PublishBody, Span, StepError, TurnView,
};
use prism_api::{ApiRequest, routes};
use prism_types::{Millis, Reason, parse_duration};

use super::{advice, get, show};
use crate::exit::Failure;
use crate::json_arg;
use crate::output::{CliOutput, Format, human, text};
use crate::server::{Server, typed};
use crate::verb::workload::wait::LONG_POLL;

/// The pause after a wait that ended without the turn.
const TURN_POLL: Duration = Duration::from_secs(1);

/// Send a message to an agent or a topic.
#[derive(Args, Debug)]
pub struct SendArgs {
    /// Agent name or ID, or a topic name with --topic
    to: String,
    /// JSON, plain text, @FILE, or - for standard input
    #[arg(allow_negative_numbers = true)]
    body: String,
    /// Subject by which the agent can select messages
    #[arg(long)]
    subject: Option<String>,
    /// Publish to all subscribers of a topic
    #[arg(long, conflicts_with = "subject")]
    topic: bool,
    /// Wait for the actor's turn, and print its result
    #[arg(long, conflicts_with = "topic")]
    wait: bool,
    /// Idempotency key: repeating the command with it sends nothing new
    #[arg(long)]
    key: Option<String>,
}

/// Call a method of an agent and print the result.
#[derive(Args, Debug)]
pub struct CallArgs {
    /// Agent name or ID
    agent: String,
    /// Method name
    method: String,
    /// JSON, plain text, @FILE, or - for standard input [default: null]
    #[arg(allow_negative_numbers = true)]
    body: Option<String>,
    /// Time that the agent has to reply [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(super) time_limit: Option<Millis>,
    /// Idempotency key: repeating the command with it waits for the same call
    #[arg(long)]
    key: Option<String>,
}

pub(super) fn keyed<B, R>(
    route: ApiRequest<B, R>,
    name: &str,
    key: Option<String>,
) -> ApiRequest<B, R> {
    let request = route.at(name);
    match key {
        Some(key) => request.key(key),
        None => request,
    }
}

pub(super) async fn send(args: SendArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let (body, subject) = (json_arg::read(&args.body)?, args.subject);
    if args.topic {
        let request =
            keyed(routes::TopicPublish, &args.to, args.key).exact_json(&PublishBody { body });
        let (published, answer) = server.fetch(request).await?;
        let count = human::plural(published.delivered.into(), "subscriber");
        return show::confirm(&answer, &format!("sent to {count} of {}", args.to), out);
    }
    let request =
        keyed(routes::AgentSend, &args.to, args.key).exact_json(&MessageBody { subject, body });
    let (sent, answer) = server.fetch(request).await?;
    if args.wait {
        return await_turn(&args.to, &sent.id, server, out).await;
    }
    show::confirm(&answer, &format!("sent to agent {}", args.to), out)?;
    if let Some(blocked) = &sent.blocked {
        report_blocked(&args.to, "message", blocked, out);
    }
    Ok(())
}

fn report_blocked(agent: &str, noun: &str, blocked: &AgentBlocked, out: &CliOutput) {
    let (state, why) = (
        blocked.state,
        blocked.message.as_ref().unwrap_or(&blocked.reason),
    );
    out.note(&format!(
        "agent {agent} is {state}: {}\n  the {noun} stays queued until it is resumed; see: prismctl agent get {}",
        text::escape(why),
        text::quoted(agent)
    ));
}

pub(super) async fn await_turn(
    name: &str,
    message: &str,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let mut ended_early_before = false;
    loop {
        let request = routes::AgentTurns.at(name).query("message", message);
        let asked = Instant::now();
        let page = server.request(request.waiting(LONG_POLL)).await?;
        if let Some(answer) = page["items"].get(0) {
            let turn: TurnView = typed(answer)?;
            return print_outcome(
                answer,
                turn.error,
                &format!("turn {}", turn.number),
                name,
                out,
            );
        }
        let agent = get::view(name, server).await?;
        // The server ends the wait early once no turn can begin with the message, or when it stops.
        let ended_early = asked.elapsed() < LONG_POLL / 2;
        let problem = match advice::next_step(&agent) {
            Some(_) => format!("{}; the message stays queued", advice::status(&agent)),
            None if agent.state.is_finished() => advice::status(&agent),
            None if ended_early && ended_early_before => {
                format!(
                    "agent {name} read the message with `receive`, so it started no turn and has no result"
                )
            }
            None => {
                ended_early_before = ended_early;
                tokio::time::sleep(TURN_POLL).await;
                continue;
            }
        };
        let failure = Failure::internal(problem).with_reason(Reason::WrongState, "");
        return Err(failure.or_next(advice::next_step(&agent)).after_change());
    }
}

pub(super) async fn call(args: CallArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let body = CallBody {
        method: args.method,
        body: args.body.as_deref().map(json_arg::read).transpose()?,
        timeout: args.time_limit.map(Span),
    };
    let request = keyed(routes::AgentCallCreate, &args.agent, args.key).exact_json(&body);
    let (mut call, mut answer) = server.fetch(request).await?;
    let (mut has_until_blocked, mut is_reported) = (true, false);
    while call.state == CallState::Waiting {
        if let Some(blocked) = call.blocked.as_ref().filter(|_| !is_reported) {
            report_blocked(&args.agent, "call", blocked, out);
        }
        is_reported = call.blocked.is_some();
        let poll = routes::AgentCallGet.at(&args.agent).at(&call.id);
        let poll = poll.flag("until_blocked", has_until_blocked && !is_reported);
        match server.fetch(poll.waiting(LONG_POLL)).await {
            // An older server refuses the parameter.
            Err(e) if has_until_blocked && e.reason() == Some(Reason::Invalid) => {
                has_until_blocked = false
            }
            fetched => (call, answer) = fetched?,
        }
    }
    let subject = format!("the call to {}", body.method);
    print_outcome(&answer, call.error, &subject, &args.agent, out)
}

fn print_outcome(
    answer: &serde_json::Value,
    error: Option<StepError>,
    subject: &str,
    agent: &str,
    out: &CliOutput,
) -> Result<(), Failure> {
    if error.is_none() || out.format != Format::Table {
        show::print_field(answer, "result", out)?;
    }
    let Some(error) = error else {
        return Ok(());
    };
    let reason = serde_json::from_value(error.code.into()).unwrap_or(Reason::WrongState);
    let message = format!("{subject} failed: {}", error.message);
    Err(Failure::internal(text::escape(&message))
        .with_reason(reason, "")
        .next(format!("prismctl agent get {agent}")))
}
