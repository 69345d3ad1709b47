//! `sandbox`: subcommand definitions and sandbox tables.

mod absent_script;
mod cp;
mod create;
mod env;
mod exec;
mod exec_input;
mod exec_target;
mod execs;
mod fork;
mod forward;
mod full_disk;
pub(crate) mod logs;
pub mod node_storage;
mod pause;
pub mod reach;
mod screen;
mod sdk_env;
mod snapshot;
mod terminal;
mod update;
mod usage;

pub use create::pair;
pub use env::variable;
pub use exec::ExecOptions;
pub(super) use exec_input::read_ahead;
pub(super) use terminal::RawMode;

use clap::Subcommand;
use prism_api::{ApiRequest, Op, SandboxView, TimeoutBody, routes};
use prism_types::{InstanceState, TimeMs};
use serde_json::Value;

use crate::bulk;
use crate::exit::{CliResult, Exit, Failure};
use crate::impact::ImpactReport;
use crate::listing::{ListArgs, WatchArgs, show};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::{Server, now, typed};

/// Create sandboxes, run commands in them and copy files.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl sandbox create --name box --lifetime 30m
  prismctl sandbox exec box -- python3 -c 'print(6*7)'
  prismctl sandbox exec -i -t box -- bash
  prismctl sandbox cp ./data.csv box:data.csv
  prismctl sandbox snapshot box
  prismctl sandbox rm box

A sandbox is an isolated Linux environment. Refer to it by ID or name.")]
pub enum SandboxCommand {
    /// Create a sandbox and wait for it to start
    Create(Box<create::CreateArgs>),
    /// List sandboxes, newest first
    Ls {
        #[command(flatten)]
        list: ListArgs,
        /// Include finished sandboxes
        #[arg(short, long)]
        all: bool,
        /// Filter by the name or ID of the creating token
        #[arg(long, value_name = "TOKEN")]
        owner: Option<String>,
    },
    /// Show one sandbox
    Get {
        /// Sandbox ID or name
        sandbox: String,
    },
    /// Run a command in a sandbox and exit with its status
    Exec(exec::ExecArgs),
    /// List the commands of a sandbox, oldest first
    Execs {
        /// Sandbox ID or name
        sandbox: String,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Attach to a command's output; Ctrl-C leaves the command running
    Attach {
        #[command(flatten)]
        which: execs::ExecSelector,
        /// Forward standard input, including end of file, if the command was started with -i
        #[arg(short = 'i', long)]
        stdin: bool,
        /// Attach the terminal and forward all keys, if the command was started with -t
        #[arg(short = 't', long)]
        tty: bool,
    },
    /// Stop a command and its child processes, or send it a signal
    Kill {
        #[command(flatten)]
        which: execs::ExecSelector,
        /// Send only this signal, such as HUP [default: TERM, then KILL after 5s]
        #[arg(short, long)]
        signal: Option<String>,
    },
    /// Copy files and directories into or out of a sandbox
    Cp(cp::CpArgs),
    /// Save a sandbox's file system as a snapshot for new sandboxes
    Snapshot(snapshot::SnapshotArgs),
    /// Forward ports between this machine and a sandbox
    Forward(forward::ForwardArgs),
    /// Stop sandboxes and keep their files
    Stop {
        /// Sandbox IDs or names
        #[arg(required = true)]
        sandboxes: Vec<String>,
    },
    /// Start a stopped sandbox with its files
    Start {
        /// Sandbox ID or name
        sandbox: String,
    },
    /// Freeze the processes and lifetime of sandboxes
    Pause(pause::PauseArgs),
    /// Resume paused sandboxes
    Resume(pause::PauseArgs),
    /// Copy a sandbox's files, or a microVM with its processes
    Fork(fork::ForkArgs),
    /// Change a sandbox's network rules or pause retention
    Update(update::UpdateArgs),
    /// Show a sandbox's CPU, memory and disk use
    Usage {
        /// Sandbox ID or name
        sandbox: String,
    },
    /// Set a new lifetime for a sandbox, counted from now
    Extend {
        /// Sandbox ID or name
        sandbox: String,
        /// New lifetime, such as 2h, or `forever`
        #[arg(value_parser = lifetime)]
        lifetime: String,
        /// Keep the current lifetime if it is longer
        #[arg(long)]
        at_least: bool,
    },
    /// Print the output of a command in a sandbox
    Logs(logs::SandboxLogsArgs),
    /// Print the variables that point the E2B SDKs at this server, including your token
    Env,
    /// Stop sandboxes and delete their files
    Rm {
        /// Full sandbox IDs or names
        #[arg(required = true)]
        sandboxes: Vec<String>,
    },
}

impl SandboxCommand {
    /// Points to the right flag where `--timeout` is easily mistaken for a run time limit.
    pub fn note_timeout(&self, out: &CliOutput) {
        let advice = match self {
            Self::Create(_) => "use --lifetime to limit how long a sandbox runs",
            Self::Exec(_) => "use --time-limit to limit how long a command runs",
            _ => return,
        };
        out.note(&format!("--timeout applies to server requests; {advice}"));
    }

    /// The sandbox named, and whether the subcommand modifies state.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Create(_) => (None, true),
            Self::Ls { .. } | Self::Cp(_) | Self::Env => (None, false),
            Self::Usage { sandbox } | Self::Get { sandbox } | Self::Execs { sandbox, .. } => {
                (Some(sandbox.clone()), false)
            }
            Self::Logs(args) => (Some(args.sandbox.clone()), false),
            Self::Snapshot(args) => (args.sandbox.clone(), !args.ls && args.sandbox.is_some()),
            Self::Start { sandbox } | Self::Extend { sandbox, .. } => (Some(sandbox.clone()), true),
            Self::Attach { which, .. } | Self::Kill { which, .. } => {
                (Some(which.sandbox.clone()), false)
            }
            Self::Update(args) => (Some(args.sandbox.clone()), true),
            Self::Fork(args) => (Some(args.sandbox.clone()), true),
            Self::Forward(args) => (Some(args.sandbox.clone()), false),
            Self::Exec(args) => (Some(args.sandbox.clone()), false),
            // With several sandboxes, an error must not claim that nothing changed: earlier ones may have succeeded.
            Self::Rm { sandboxes }
            | Self::Stop { sandboxes }
            | Self::Pause(pause::PauseArgs { sandboxes })
            | Self::Resume(pause::PauseArgs { sandboxes }) => {
                (sandboxes.first().cloned(), sandboxes.len() == 1)
            }
        }
    }
}

/// Runs a `sandbox` subcommand.
pub async fn run(command: SandboxCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        SandboxCommand::Create(args) => return create::run(*args, server, out).await,
        SandboxCommand::Ls { list, all, owner } => {
            let request = list
                .apply_filters(routes::SandboxList)
                .maybe("owner", owner)
                .maybe("all", all.then_some(true))
                .maybe(
                    "kept",
                    (out.format == crate::output::Format::Table).then_some(true),
                );
            show(server, out, request, list.limit, list.watch, listing).await?;
        }
        SandboxCommand::Get { sandbox } => {
            print_view(routes::SandboxGet.at(sandbox), server, out).await?
        }
        SandboxCommand::Exec(args) => return exec::run(args, server, out).await,
        SandboxCommand::Env => sdk_env::run(server, out).await?,
        SandboxCommand::Cp(args) => cp::run(&args, server, out).await?,
        SandboxCommand::Snapshot(args) => snapshot::run(args, server, out).await?,
        SandboxCommand::Forward(args) => forward::run(&args, server, out).await?,
        SandboxCommand::Execs { sandbox, watch } => {
            execs::list(&sandbox, watch, server, out).await?
        }
        SandboxCommand::Attach { which, stdin, tty } => {
            return execs::attach(&which, (stdin, tty), server, out).await;
        }
        SandboxCommand::Kill { which, signal } => {
            execs::kill(&which, signal.as_deref(), server, out).await?
        }
        SandboxCommand::Pause(args) => {
            args.run(routes::SandboxPause, "paused", server, out)
                .await?
        }
        SandboxCommand::Resume(args) => {
            args.run(routes::SandboxResume, "resumed", server, out)
                .await?
        }
        SandboxCommand::Update(args) => update::run(args, server, out).await?,
        SandboxCommand::Usage { sandbox } => usage::run(&sandbox, server, out).await?,
        SandboxCommand::Fork(args) => fork::run(args, server, out).await?,
        SandboxCommand::Stop { sandboxes } => stop(&sandboxes, server, out).await?,
        SandboxCommand::Start { sandbox } => {
            let request = routes::SandboxStart
                .at(sandbox)
                .extra_timeout(create::START_TIMEOUT);
            return create::await_start(server.request(request).await?, true, server, out).await;
        }
        SandboxCommand::Extend {
            sandbox,
            lifetime,
            at_least,
        } => extend(&sandbox, lifetime, at_least, server, out).await?,
        SandboxCommand::Logs(args) => return args.run(server, out).await,
        SandboxCommand::Rm { sandboxes } => {
            let remove = async |sandbox: &str| remove(sandbox, server, out).await;
            bulk::for_each_name(&sandboxes, ("removed", "prismctl sandbox ls"), out, remove)
                .await?;
        }
    }
    Ok(Exit::Ok)
}

async fn remove(sandbox: &str, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let impact = ImpactReport::of(Op::SandboxDelete, sandbox, server).await?;
    server.request(routes::SandboxDelete.at(sandbox)).await?;
    impact.print(out);
    out.note(&format!("removed sandbox {sandbox}"));
    Ok(())
}

/// Sets a new lifetime and prints the sandbox.
async fn extend(
    sandbox: &str,
    lifetime: String,
    at_least: bool,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let timeout = prism_types::parse_duration(&lifetime)
        .is_ok_and(|time| time.0 > 0)
        .then_some(lifetime);
    let request = routes::SandboxTimeout
        .at(sandbox)
        .maybe("at_least", at_least.then_some(true));
    print_view(request.json(&TimeoutBody { timeout }), server, out).await
}

/// Sends a request that returns a sandbox, and prints the sandbox.
async fn print_view<B>(
    request: ApiRequest<B, SandboxView>,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let (view, response) = server.fetch(request).await?;
    out.doc(&response, || fields(&view, now()))?;
    Ok(())
}

fn lifetime(text: &str) -> Result<String, String> {
    match text {
        "0" | "forever" => Ok("0".to_owned()),
        time => super::token::duration_text(time),
    }
}

async fn stop(sandboxes: &[String], server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let stop = async |sandbox: &str| {
        let view = server
            .call(
                routes::SandboxStop
                    .at(sandbox)
                    .extra_timeout(create::START_TIMEOUT),
            )
            .await?;
        out.note(&format!(
            "sandbox {sandbox} is {}; its files are kept {}",
            view.status,
            retention_text(&view)
        ));
        Ok(())
    };
    bulk::for_each_name(sandboxes, ("stopped", "prismctl sandbox ls"), out, stop).await
}

fn retention_text(sandbox: &SandboxView) -> String {
    format!(
        "until {}",
        sandbox
            .kept_until
            .map_or("it is removed".to_owned(), human::timestamp)
    )
}

fn listing(items: Vec<SandboxView>) -> Table {
    let mut t = Table::new([
        ("id", Column::Whole),
        ("name", Column::Cut),
        ("status", Column::Whole),
        ("image", Column::Cut),
        ("node", Column::Cut),
        ("age", Column::ExtraRight),
        ("ends in", Column::ExtraRight),
        ("owner", Column::Extra),
    ]);
    let now = now();
    for s in items {
        let status = s.shown_status();
        t.row([
            s.id.to_string(),
            s.name.unwrap_or_default(),
            super::workload::guests::mark_emulated(
                status.to_owned(),
                s.guest.is_some_and(|guest| guest.emulated),
            ),
            s.image,
            s.node.unwrap_or_default(),
            human::age(s.created, now),
            match s.kept_until {
                Some(at) => format!("files: {}", human::age(now, at)),
                None => s.expires.map_or(String::new(), |at| human::age(now, at)),
            },
            s.owner.unwrap_or_default(),
        ]);
    }
    t
}

fn add_attachments(t: &mut Table, s: &SandboxView) {
    for (field, list) in s.attached.iter().filter_map(Value::as_object).flatten() {
        if let Ok(all) = typed::<Vec<prism_spec::Constraint>>(&list["constraints"]) {
            let all = Vec::from_iter(all.iter().map(ToString::to_string));
            t.row(["constraints", &all.join(", ")]);
            continue;
        }
        if list.is_boolean() {
            t.row([field.as_str(), &list.to_string()]);
            continue;
        }
        if field == "model_budget" {
            for (name, value) in list.as_object().into_iter().flatten() {
                t.row([&format!("{field}.{name}"), &value.to_string()]);
            }
            continue;
        }
        if let Ok(apis) = typed::<Vec<prism_types::model::ModelApi>>(list) {
            let apis = apis
                .iter()
                .map(|it| format!("{}={}", it.provider, it.base_url()));
            t.row([field, &Vec::from_iter(apis).join(", ")]);
            continue;
        }
        if field == "start" {
            for (name, value) in list.as_object().into_iter().flatten() {
                t.row([name.as_str(), value.as_str().unwrap_or(&value.to_string())]);
            }
            continue;
        }
        let entries = list.as_array().into_iter().flatten();
        let names =
            entries.filter_map(|it| it.as_str().or(it["name"].as_str()).or(it["path"].as_str()));
        t.row([field, &Vec::from_iter(names).join(", ")]);
    }
}

fn fields(s: &SandboxView, now: TimeMs) -> Table {
    let mut t = Table::fields();
    t.row(["id", &s.id.to_string()]);
    if let Some(name) = &s.name {
        t.row(["name", name]);
    }
    t.row(["namespace", &s.namespace]);
    if let Some(owner) = &s.owner {
        t.row(["owner", owner]);
    }
    t.row(["status", s.shown_status()]);
    if let Some(message) = s
        .message
        .as_ref()
        .filter(|_| s.status != InstanceState::Running)
    {
        t.row(["why", message]);
    }
    if s.kept.is_some() {
        t.row(["files", &format!("kept {}", retention_text(s))]);
    }
    t.row(["image", &s.image]);
    if let Some(snapshot) = &s.snapshot {
        t.row(["snapshot", snapshot]);
    }
    t.row(["node", s.node.as_deref().unwrap_or("none yet")]);
    if let Some(guest) = &s.guest {
        t.row(["monitor", &guest.monitor_text()]);
    }
    if let Some(isolation @ "microvm") = s.isolation.as_deref() {
        t.row(["isolation", isolation]);
    }
    t.row(["cpu", &s.resources.cpu.to_string()]);
    t.row(["memory", &human::size(s.resources.memory.0)]);
    if let Some(part) = s
        .reserved_memory_bytes
        .filter(|it| *it < s.resources.memory.0)
    {
        t.row(["reserved", &human::size(part)]);
    }
    if s.resources.disk.0 > 0 {
        t.row(["disk", &human::size(s.resources.disk.0)]);
    }
    if !s.resources.gpu.is_none() {
        t.row(["gpu", &s.resources.gpu.to_string()]);
    }
    add_attachments(&mut t, s);
    pause::add_rows(&mut t, s);
    let labels: Vec<String> = s.labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    if !labels.is_empty() {
        t.row(["labels", &labels.join(", ")]);
    }
    t.row(["created", &human::timestamp(s.created)]);
    if let Some(at) = s.expires {
        let left = at.since(now);
        let when = if left.0 > 0 {
            format!(" (in {})", human::duration(left))
        } else {
            String::new()
        };
        t.row(["ends", &format!("{}{when}", human::timestamp(at))]);
    }
    if let Some(at) = s.finished {
        t.row(["ended", &human::timestamp(at)]);
    }
    t
}
