//! `agent deploy` and `agent rollback`.

use clap::Args;
use prism_api::agent::{AgentTypeDeployed, AgentTypeRollbackBody, Json};
use prism_api::routes;
use prism_types::Reason;
use serde_json::{Value, json};

use super::budget::BudgetArgs;
use super::program::ProgramArgs;
use super::{show, start, types};
use crate::exit::Failure;
use crate::json_arg;
use crate::output::{CliOutput, human};
use crate::server::{Server, typed};
use crate::verb::workload::wait::TimeLimit;

/// Create an agent type, or deploy a new version of it.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent deploy chat --project . -- python3 chat.py
  prismctl agent send chat/alice@example.com hello
  prismctl agent deploy chat.yaml --dry-run
  prismctl agent deploy chat --a2a --project . -- python3 chat.py
  prismctl agent deploy digest --schedule @daily -- python3 digest.py

The first message or call to TYPE/KEY creates that agent. Each deploy replaces
the program and all settings, so repeat the flags. An identical one changes
nothing. The input and the budget apply to each new agent.")]
pub struct DeployArgs {
    /// Show what would change, without deploying
    #[arg(long)]
    dry_run: bool,
    /// Move existing agents once they wait, or keep them on their version [default: waiting]
    #[arg(long, value_name = "POLICY", value_parser = ["waiting", "pinned"])]
    upgrade: Option<String>,
    /// Halt the rollout when more than this share of agents fail on the version [default: 10]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..=100))]
    max_failure_percent: Option<u8>,
    /// Send a message with the subject `schedule` at these times, such as '0 3 * * *'
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// IANA time zone of the schedule [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "schedule")]
    time_zone: Option<String>,
    /// Key that receives the message, or * for all agents [default: a new agent each time]
    #[arg(long, value_name = "KEY", requires = "schedule")]
    schedule_key: Option<String>,
    /// Serve the type over A2A, with a card that needs no token
    #[arg(long)]
    a2a: bool,
    /// Purpose of the type, for its callers
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Input of each new agent: JSON, plain text, @FILE, or - for standard input
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    input: Option<String>,
    #[command(flatten)]
    budget: BudgetArgs,
    #[command(flatten)]
    program: ProgramArgs,
}

/// Return an agent type to an earlier version.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent rollback chat
  prismctl agent rollback chat --to 3 --dry-run

Agents that the later version broke resume, unless a step needs a decision.")]
pub struct RollbackArgs {
    /// Type name
    #[arg(value_name = "TYPE")]
    name: String,
    /// Version to use; the current one retries a halted rollout [default: the last good one]
    #[arg(long, value_name = "VERSION")]
    to: Option<u32>,
    /// Show what would change, without rolling back
    #[arg(long)]
    dry_run: bool,
}

impl DeployArgs {
    /// The fields of the spec's `type` that flags set. `--a2a` keeps the file's A2A settings.
    fn settings(&self, file: Option<&Json>) -> Json {
        let file = file.and_then(|it| serde_json::from_str::<Value>(it.as_str()).ok());
        let has_a2a = file.is_some_and(|it| it["a2a"].is_object());
        let schedule = self.schedule.as_ref().map(
            |cron| json!({"cron": cron, "time_zone": self.time_zone, "key": self.schedule_key}),
        );
        let fields = [
            ("upgrade", json!(self.upgrade)),
            ("max_failure_percent", json!(self.max_failure_percent)),
            ("schedule", json!(schedule)),
            ("a2a", json!((self.a2a && !has_a2a).then_some(true))),
            ("description", json!(self.description)),
        ];
        let given = fields.into_iter().filter(|(_, value)| !value.is_null());
        Json::of(&Value::from_iter(given))
    }
}

pub(super) async fn run(
    args: &DeployArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let input = args.input.as_deref().map(json_arg::read).transpose()?;
    let mut spec = args.program.upload(server).await?;
    spec.fields
        .extend(input.map(|input| ("input".to_owned(), input)));
    let budget = args.budget.body().map(|flags| ("budget", Json::of(&flags)));
    let settings = args.settings(spec.fields.get("type"));
    for (field, flags) in budget.into_iter().chain([("type", settings)]) {
        let value = start::merged(spec.fields.get(field), &flags);
        spec.fields.insert(field.to_owned(), value);
    }
    let route = routes::AgentTypePut.flag("dry_run", args.dry_run);
    let answer = spec.send(route, TimeLimit::start(None), out).await?;
    report(&answer, args.dry_run, out)?;
    let deployed: AgentTypeDeployed = typed(&answer)?;
    if let Some(url) = types::a2a_url(&deployed.agent_type, server).filter(|_| !args.dry_run) {
        out.note(&format!("serving A2A at {url}"));
    }
    Ok(())
}

pub(super) async fn rollback(
    args: &RollbackArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let request = routes::AgentTypeRollback
        .at(&args.name)
        .flag("dry_run", args.dry_run)
        .json(&AgentTypeRollbackBody { version: args.to });
    report(&server.request(request).await?, args.dry_run, out)
}

/// Fails if the requested version is the one whose rollout has halted.
fn report(answer: &Value, is_dry_run: bool, out: &CliOutput) -> Result<(), Failure> {
    let result: AgentTypeDeployed = typed(answer)?;
    let of = &result.agent_type;
    let (state, will) = match (result.changed, is_dry_run) {
        (false, _) => ("is unchanged at", "will"),
        (true, true) => ("would be at", "would"),
        (true, false) => ("is at", "will"),
    };
    let mut summary = format!("agent type {} {state} version {}", of.name, of.version);
    for (count, effect) in [
        (result.upgraded, "move at once"),
        (result.resumed, "resume"),
        (
            result.deferred,
            "move after the current turn or at the next wait",
        ),
        (result.unchanged, "not move"),
    ] {
        if count > 0 && result.changed {
            summary += &format!("; {} {will} {effect}", human::plural(count, "agent"));
        }
    }
    show::confirm(answer, &summary, out)?;
    if is_dry_run && result.changed && result.replaying > 0 {
        out.note(&format!(
            "{} would replay recorded steps; a step added between two handled messages parks an agent and halts the rollout",
            human::plural(result.replaying, "agent")
        ));
    }
    match &of.message {
        None => Ok(()),
        Some(why) => Err(Failure::internal(format!("the rollout has halted: {why}"))
            .with_reason(Reason::WrongState, "")
            .next(types::halt_advice(of))),
    }
}
