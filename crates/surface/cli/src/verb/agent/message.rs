//! `agent send` and `agent call`.

use clap::Args;
use prism_api::agent::{CallBody, CallState, MessageBody, PublishBody, Span};
use prism_api::{ApiRequest, routes};
use prism_types::{Millis, Reason, parse_duration};

use super::show;
use crate::exit::Failure;
use crate::json_arg;
use crate::output::{CliOutput, Format, human, text};
use crate::server::Server;
use crate::verb::workload::wait::LONG_POLL;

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

fn keyed<B, R>(route: ApiRequest<B, R>, name: &str, key: Option<String>) -> ApiRequest<B, R> {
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
    let answer = server.request(request).await?;
    show::confirm(&answer, &format!("sent to agent {}", args.to), out)
}

pub(super) async fn call(args: CallArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let body = CallBody {
        method: args.method,
        body: args.body.as_deref().map(json_arg::read).transpose()?,
        timeout: args.time_limit.map(Span),
    };
    let request = keyed(routes::AgentCallCreate, &args.agent, args.key).exact_json(&body);
    let (mut call, mut answer) = server.fetch(request).await?;
    while call.state == CallState::Waiting {
        let poll = routes::AgentCallGet.at(&args.agent).at(call.id);
        (call, answer) = server.fetch(poll.waiting(LONG_POLL)).await?;
    }
    if call.error.is_none() || out.format != Format::Table {
        show::print_field(&answer, "result", out)?;
    }
    let Some(error) = call.error else {
        return Ok(());
    };
    let reason = serde_json::from_value(error.code.into()).unwrap_or(Reason::WrongState);
    let message = format!("the call to {} failed: {}", body.method, error.message);
    Err(Failure::internal(text::escape(&message))
        .with_reason(reason, "")
        .next(format!("prismctl agent get {}", args.agent)))
}
