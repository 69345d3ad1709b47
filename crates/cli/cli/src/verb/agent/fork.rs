//! `agent fork`.

use std::path::{Path, PathBuf};

use clap::Args;
use prism_api::agent::{AgentForked, AgentView, ForkBody, Json, MessageBody};
use prism_api::routes;
use prism_types::Name;
use serde_json::Value;

use super::program::{ProgramFlags, UploadedSpec};
use super::{advice, fork_plan, get, message, show};
use crate::exit::Failure;
use crate::json_arg;
use crate::output::{CliOutput, human};
use crate::server::{Server, typed};
use crate::verb::workload::wait::TimeLimit;

/// Start a new agent from a past turn, with the state and files of that time.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent fork chat/ada --at 3 --as chat/ada-2
  prismctl agent fork coder --at 3 --as coder-2 --message 'Use a queue' --wait
  prismctl agent fork coder --at 3 --list-effects
  prismctl agent fork coder --at 3 --as fixed --resend -- python3 coder.py

The original is unchanged, and the two share a budget. The fork runs the program
of that turn, unless you give --spec or a command. `agent turns` shows the turns
that can be forked.")]
pub struct ForkArgs {
    /// Name or ID of the original agent
    agent: String,
    /// Start after this turn; turns count from 1 [default: the last finished turn]
    #[arg(long, value_name = "TURN", value_parser = clap::value_parser!(u64).range(1..))]
    at: Option<u64>,
    /// Name of the fork; TYPE/KEY if the original belongs to a type. Its program still sees the original's key
    #[arg(
        long = "as",
        value_name = "NEW",
        required_unless_present = "list_effects"
    )]
    new_name: Option<String>,
    /// Give the fork this message: JSON, plain text, @FILE, or - for standard input
    #[arg(long, value_name = "BODY", allow_negative_numbers = true)]
    message: Option<String>,
    /// Subject of the message
    #[arg(long, requires = "message")]
    subject: Option<String>,
    /// Wait for the message's turn, and print its result
    #[arg(long, requires = "message")]
    wait: bool,
    /// First give the fork the original's later messages; lists their effects and asks
    #[arg(long)]
    resend: bool,
    /// Accept without a question that --resend repeats the effects
    #[arg(long, requires = "resend")]
    yes: bool,
    /// Only list the messages and effects that --resend would repeat
    #[arg(long, conflicts_with_all = ["new_name", "message", "resend", "spec", "command"])]
    list_effects: bool,
    /// Copy the original's timers and subscriptions, so that both agents react to them
    #[arg(long)]
    keep_triggers: bool,
    /// Idempotency key: repeating the command with it creates nothing new
    #[arg(long)]
    key: Option<String>,
    /// Run the program of this agent file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["command", "image"])]
    spec: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Options for a new program")]
    program: ProgramFlags,
}

pub(super) async fn run(args: &ForkArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let has_program = args.has_program()?;
    let text = args.message.as_deref().map(json_arg::read).transpose()?;
    let original = get::view(&args.agent, server).await?;
    let Some(name) = &args.new_name else {
        return fork_plan::list(&original, args.at, server, out).await;
    };
    let spec = match has_program {
        true => Some(args.upload(name, &original, server).await?),
        false => None,
    };
    let mut body = ForkBody {
        name: name.clone(),
        at: args.at,
        program: spec.as_ref().map(|spec| Json::of(&spec.fields)),
        message: text.map(|body| MessageBody {
            subject: args.subject.clone(),
            body,
        }),
        keep_triggers: args.keep_triggers.then_some(true),
        ..ForkBody::default()
    };
    if args.resend {
        let plan = fork_plan::accept(&original, args.at, args.yes, server, out).await?;
        (body.at, body.resend, body.consent) = (Some(plan.at), Some(true), plan.consent);
    }
    // The ID makes sure that the consent applies to the agent whose effects were shown.
    let request = message::keyed(
        routes::AgentFork,
        &original.id.to_string(),
        args.key.clone(),
    )
    .query("namespace", &original.namespace)
    .exact_json(&body);
    let answer = match &spec {
        Some(spec) => {
            let limit = TimeLimit::start(None);
            spec.submit(request.untyped(), limit, out).await
        }
        None => server.request(request).await,
    };
    let answer = answer.map_err(|e| fork_plan::advise(e, &original))?;
    report(&answer, args.wait, server, out).await
}

impl ForkArgs {
    fn has_program(&self) -> Result<bool, Failure> {
        let has_program = self.spec.is_some() || self.program.has_command();
        if !has_program && self.program.has_settings()? {
            return Err(Failure::usage(
                "flags such as --env and --memory apply only to a new program",
            )
            .next("add the program's command after --, or remove those flags"));
        }
        Ok(has_program)
    }

    async fn upload(
        &self,
        name: &str,
        original: &AgentView,
        server: &Server,
    ) -> Result<UploadedSpec, Failure> {
        if let Some(of) = &original.agent_type {
            return Err(Failure::usage(format!(
                "a fork of {} runs the program of the type {of}",
                original.name
            ))
            .next("deploy the new program with `agent deploy`, then fork without one"));
        }
        let parse = |text: &str| {
            text.parse::<Name>()
                .map_err(|why| Failure::usage(format!("invalid name {text:?}: {why}")))
        };
        let server = server.in_namespace(&parse(&original.namespace)?);
        let target = self.spec.as_deref().unwrap_or(Path::new(name));
        self.program
            .upload(target, Some(&parse(name)?), &server)
            .await
    }
}

async fn report(
    answer: &Value,
    waits: bool,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let forked: AgentForked = typed(answer)?;
    let (fork, summary) = (&forked.agent, summary(&forked));
    let awaited = forked.message.as_ref().filter(|_| waits);
    match awaited {
        Some(_) => out.note(&summary),
        None => show::confirm(answer, &summary, out)?,
    }
    for warning in advice::warnings(fork) {
        out.note(&warning);
    }
    match awaited {
        Some(id) => message::await_turn(&fork.name, id, server, out).await,
        None => Ok(()),
    }
}

fn summary(forked: &AgentForked) -> String {
    let fork = &forked.agent;
    if !forked.created {
        return format!("fork {} already exists and is {}", fork.name, fork.state);
    }
    let origin = fork
        .fork_origin()
        .map_or_else(String::new, |it| format!(" from {it}"));
    let mail = match u64::from(forked.resent) + u64::from(forked.message.is_some()) {
        0 => "it waits for a message".to_owned(),
        count => format!("it was given {}", human::plural(count, "message")),
    };
    format!("forked agent {}{origin}; {mail}", fork.name)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ForkArgs,
    }

    fn parse(flags: &str) -> Result<ForkArgs, clap::Error> {
        Line::try_parse_from(format!("fork a {flags}").split(' ')).map(|line| line.args)
    }

    #[test]
    fn a_program_flag_without_a_program_is_refused() {
        let has_program = |flags: &str| parse(flags).unwrap().has_program().ok();
        assert_eq!(has_program("--as b"), Some(false));
        assert_eq!(has_program("--as b --spec agent.yaml"), Some(true));
        assert_eq!(has_program("--as b --memory 1Gi -- true"), Some(true));
        for flag in ["--memory 1Gi", "--env A=1", "--max-model-usd 5", "--queue"] {
            assert_eq!(has_program(&format!("--as b {flag}")), None, "{flag}");
        }
    }

    #[test]
    fn flags_that_would_be_ignored_are_refused() {
        assert!(parse("--at 2 --list-effects").is_ok());
        for flags in [
            "--at 2",
            "--as b --at 0",
            "--as b --yes",
            "--as b --wait",
            "--as b --list-effects",
            "--as b --spec agent.yaml -- true",
        ] {
            assert!(parse(flags).is_err(), "{flags}");
        }
    }
}
