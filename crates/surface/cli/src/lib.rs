//! The `prismctl` command line: subcommands and output formatting. Talks to clusters only through
//! `prism-client`. `src/bin/prismctl.rs` calls [`main`]; `prismd` uses [`context::save`] and [`dirs`].

#![forbid(unsafe_code)]

mod attach_args;
mod broken_pipe;
mod bulk;
mod cli;
pub mod context;
mod environment;
mod error_pages;
mod examples;
mod exit;
mod impact;
mod input;
mod json_arg;
pub mod kept_context;
mod lints;
mod listing;
mod local;
mod manual;
mod missing_files;
mod offload_args;
mod output;
mod project;
mod script_file;
mod server;
mod server_hints;
mod server_startup;
mod settings;
pub mod signals;
mod spec_file;
mod stdio;
mod symlinks;
mod ulimits;
mod upload_filter;
mod usage_error;
mod verb;
mod volumes;

use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use cli::{Cli, Command};
use exit::{CliResult, Exit, Failure};
pub use manual::manual;
use output::CliOutput;
pub use prism_local::dirs;
use prism_types::Reason;
use server::Server;
use settings::Globals;
pub use settings::{debug_requested, without_empty_variables};
use verb::job::JobCommand;
use verb::run::RunAccess;
use verb::sweep::SweepCommand;

/// Runs the command line of this process. Must be called before any thread or runtime exists.
pub fn main() -> ExitCode {
    let cli = match read_command_line() {
        Ok(cli) => cli,
        Err(e) => return usage_error::line(&e),
    };
    let mut out = CliOutput::stdio(cli.globals.output, cli.globals.verbose || debug_requested());
    out.outlives_reader = broken_pipe::has_outcome(&cli.command);
    let exit = dispatch(cli, &out).unwrap_or_else(|failure| {
        tell(&failure);
        failure.exit()
    });
    ExitCode::from(exit.code())
}

/// Tells people what failed, on standard error.
fn tell(failure: &Failure) {
    if failure.is_quiet() {
        return;
    }
    let terminal = std::io::stderr().is_terminal();
    let shown = failure.render(
        terminal.then(output::columns),
        terminal && output::colours(),
    );
    let shown = if is_journal() {
        shown.lines().map(|line| format!("<3>{line}\n")).collect()
    } else {
        format!("{shown}\n")
    };
    // Standard error may be closed; then the exit code says it.
    let _ = write!(stdio::stderr(), "{shown}");
}

/// Whether systemd's journal reads standard error: it says in the environment which file that is then.
pub fn is_journal() -> bool {
    let told = std::env::var("JOURNAL_STREAM").unwrap_or_default();
    rustix::fs::fstat(std::io::stderr())
        .is_ok_and(|stat| told == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// Tells that a program could not do its work, as `prismctl` tells it; answers the exit code. For `prismd`.
pub fn fail(code: &'static str, exit: u8, message: &str, next: Option<&str>) -> ExitCode {
    let mut failure = Failure::defect(message).code(code);
    if let Some(next) = next {
        failure = failure.next(next);
    }
    tell(&failure);
    ExitCode::from(exit)
}

/// Help and version as they are; a wrong command line as `prismctl` tells it. For `prismd`.
pub fn wrong_line(e: &clap::Error) -> ExitCode {
    usage_error::line(e)
}

/// `prismctl server recover` on a directory. For `prismd`.
pub fn recover(data: &std::path::Path, yes: bool) -> ExitCode {
    let out = CliOutput::stdio(output::Format::Table, false);
    let done = runtime().and_then(|r| finish(r, verb::recover::recover(data, yes, &out)));
    let exit = done.unwrap_or_else(|failure| {
        tell(&failure);
        failure.exit()
    });
    ExitCode::from(exit.code())
}

/// What needs no server is done first, without a runtime.
fn dispatch(cli: Cli, out: &CliOutput) -> CliResult {
    let globals = cli.globals;
    match cli.command {
        Command::Completion(args) => verb::completion::run(&args, out),
        Command::Context(command) => verb::context::run(command, &globals, out),
        Command::Example(args) => verb::example::run(&args, out),
        Command::Explain(args) => match args.page(out) {
            Some(done) => done,
            None => with_server(Command::Explain(args), &globals, out),
        },
        Command::Doctor(args) => runtime()?.block_on(verb::doctor::run(&args, &globals, out)),
        Command::Backup(args) if args.check => verb::backup::check(&args, out),
        Command::Server(verb::server::ServerCommand::Recover(args)) => {
            finish(runtime()?, verb::recover::run(&args, out))
        }
        Command::Stack(args) if args.is_local() => {
            finish(runtime()?, verb::stack::run(*args, None, out))
        }
        Command::Run(args) => verb::run::run(&args, &globals, out),
        Command::Server(verb::server::ServerCommand::BootstrapToken) => {
            verb::server::bootstrap_token(out)
        }
        Command::Secret(args) if args.local || is_for_runs_here(&globals, out)? => {
            finish(runtime()?, verb::secret::run(args, None, out))
        }
        command @ (Command::Image(_) | Command::Volume(_)) if is_for_runs_here(&globals, out)? => {
            finish(
                runtime()?,
                local::with_node(out, async |server| ask(command, server, out).await),
            )
        }
        other => with_server(other, &globals, out),
    }
}

/// Whether `run` would do without a server, so that its own images, volumes and secrets are meant. Says so.
fn is_for_runs_here(globals: &Globals, out: &CliOutput) -> Result<bool, Failure> {
    let is_so = server_startup::target(globals)?
        .as_ref()
        .is_none_or(verb::run::is_gone);
    if is_so {
        out.note("no server is configured or reachable; this command applies to local runs");
    }
    Ok(is_so)
}

/// What ran here without a server is looked at here too.
fn without_server(command: Command, out: &CliOutput) -> CliResult {
    let visit = visit_of(&command);
    let job = job_of(&command);
    let unknown = job
        .clone()
        .filter(|job| !verb::run::has_run(job, RunAccess::Look));
    let retried_here = is_retry_of_run(&command);
    finish(runtime()?, async {
        if let Command::Job(command) = &command
            && let Some(done) = verb::job::local_runs::several(command, out).await
        {
            return done;
        }
        let looked = match (command, job) {
            (Command::Job(JobCommand::Rm(args)) | Command::Sweep(SweepCommand::Rm(args)), _)
                if verb::run::has_any() =>
            {
                Some(verb::job::remove_here(&args, out).await)
            }
            (Command::Job(JobCommand::Ls { list, which }), _) => {
                verb::job::local_runs::jobs(&list, &which, out).await
            }
            (Command::Sweep(SweepCommand::Ls { list, which }), _) => {
                verb::job::local_runs::sweeps(&list, &which, out, verb::sweep::listing).await
            }
            (Command::Sweep(SweepCommand::Compare { sweeps }), _) => {
                Some(verb::sweep::compare(&sweeps, None, out).await)
            }
            (command, Some(job)) => {
                let look = async |server: &Server| ask(command, server, out).await;
                verb::run::of_last(&job, visit, out, look).await
            }
            _ => None,
        };
        looked.unwrap_or_else(|| match settings::no_server(unknown.as_deref()) {
            failure if retried_here => Err(failure.next(RUN_AGAIN)),
            failure => Err(failure),
        })
    })
}

const RUN_AGAIN: &str = "this was a local run: repeat the same `prismctl run` command to retry failed tasks, adding --local if a server is now configured";

fn may_use_raw_terminal(command: &Command) -> bool {
    use verb::workload::WorkloadCommand::{Console, Exec};
    matches!(
        command,
        Command::Sandbox { .. } | Command::Workload(Exec(_) | Console(_))
    )
}

fn is_retry_of_run(command: &Command) -> bool {
    matches!(command, Command::Job(JobCommand::Retry(_)))
        && job_of(command).is_some_and(|job| verb::run::has_run(&job, RunAccess::Look))
}

fn visit_of(command: &Command) -> RunAccess {
    match command {
        Command::Sweep(
            SweepCommand::Get { .. } | SweepCommand::Files(_) | SweepCommand::Report { .. },
        ) => RunAccess::Peek,
        Command::Sweep(SweepCommand::Extend { .. } | SweepCommand::Finish { .. }) => RunAccess::Run,
        Command::Job(JobCommand::Cancel(_)) => RunAccess::End,
        Command::Job(JobCommand::Rm(_)) | Command::Sweep(SweepCommand::Rm(_)) => RunAccess::Peek,
        Command::Job(command) if command.needs_no_run() => RunAccess::Peek,
        Command::Explain(_) => RunAccess::Peek,
        _ if command.about().changes => RunAccess::Change,
        _ => RunAccess::Look,
    }
}

/// The job that a command is about, if it is about one.
fn job_of(command: &Command) -> Option<String> {
    match command {
        Command::Job(_) | Command::Sweep(_) => command.about().subject,
        Command::Explain(args) => Some(args.job().to_owned()),
        _ => None,
    }
}

/// Whether a command is about runs without a server, though one is known.
fn is_meant_here(
    command: &Command,
    target: &settings::Target,
    globals: &Globals,
    out: &CliOutput,
) -> Result<bool, Failure> {
    let names = match command {
        Command::Job(JobCommand::Retry(_)) => Vec::new(),
        Command::Job(command) => command.names(),
        _ => job_of(command).into_iter().collect(),
    };
    let visit = visit_of(command);
    let here: Vec<&str> = names
        .iter()
        .map(|name| name.rsplit_once('.').map_or(&**name, |(job, _task)| job))
        .filter(|job| verb::run::has_run(job, visit))
        .collect();
    let are_all_here = !here.is_empty() && here.len() == names.len();
    if here
        .iter()
        .all(|job| job.parse::<prism_types::JobId>().is_ok())
    {
        return Ok(are_all_here);
    }
    let is_gone = || target.may_be_gone() && !context::answers_here(&target.api);
    if !matches!(visit, RunAccess::Change | RunAccess::End) || is_gone() {
        return Ok(false);
    }
    runtime()?.block_on(async {
        let server = Server::new(target, globals.patience(), out)?;
        verb::run::refuse_open_in_both(&here, &server).await
    })?;
    Ok(are_all_here)
}

/// Passes an explicit `--timeout` to the subcommands that wait.
fn pass_timeout(command: &mut Command, globals: &Globals, out: &CliOutput) {
    match (globals.typed_timeout(), command) {
        (Some(limit), Command::Job(command)) => command.limit(limit, out),
        (Some(_), Command::Sandbox(command)) => command.note_timeout(out),
        (Some(limit), Command::Workload(command)) => command.limit(limit, out),
        (Some(limit), Command::Agent(command)) => command.limit(limit),
        (Some(limit), Command::Stack(args)) => args.limit(limit),
        _ => {}
    }
}

fn with_server(mut command: Command, globals: &Globals, out: &CliOutput) -> CliResult {
    pass_timeout(&mut command, globals, out);
    if let Some(namespace) = &globals.namespace {
        verb::run::work_in(namespace);
    }
    let Some(target) = server_startup::target(globals)? else {
        return without_server(command, out);
    };
    if !target.named && is_meant_here(&command, &target, globals, out)? {
        return without_server(command, out);
    }
    let about = command.about();
    let ran_here = job_of(&command).filter(|job| verb::run::has_run(job, visit_of(&command)));
    let is_list = matches!(
        command,
        Command::Job(JobCommand::Ls { .. })
            | Command::Sweep(SweepCommand::Ls { .. } | SweepCommand::Compare { .. })
    );
    let is_told_here = || ran_here.is_some() || is_list && verb::run::has_any();
    if target.may_be_gone() && is_told_here() && !context::answers_here(&target.api) {
        if ran_here.is_some() && !matches!(command, Command::Job(JobCommand::Retry(_))) {
            out.note(&format!(
                "the server at {} is not running; using the local run instead",
                target.api
            ));
        }
        return without_server(command, out);
    }
    let listed = match command {
        Command::Job(JobCommand::Ls { .. }) => Some("job"),
        Command::Sweep(SweepCommand::Ls { .. }) => Some("sweep"),
        _ => None,
    };
    let retried_here = is_retry_of_run(&command);
    let mut is_here = false;
    let done = finish(runtime()?, async {
        let mut server = Server::new(&target, globals.patience(), out)?;
        // A terminal inside a sandbox takes Ctrl-C, so nobody could end such a wait.
        if !may_use_raw_terminal(&command) {
            server = server.outlasting_reboots(globals);
        }
        let done = ask(command, &server, out).await;
        if let (Err(e), Some(job), false) = (&done, &ran_here, target.named) {
            is_here = e.reason() == Some(Reason::NotFound) && !server.has_job(job).await;
        }
        if let Some(job) = ran_here.as_ref().filter(|_| !is_here && !target.named) {
            verb::run::note_later_run(job, &server, out).await;
        }
        done.map_err(|failure| match failure.reason() {
            Some(Reason::NotFound) if retried_here => failure.next(RUN_AGAIN),
            None if failure.exit() == Exit::Unreachable && !target.named => {
                verb::run::offer_id(server.hint(failure, &about), ran_here.as_deref())
            }
            _ => server.hint(failure, &about),
        })
    });
    if let Some(noun) = listed
        && done.is_ok()
        && !target.named
        && out.format == output::Format::Table
    {
        verb::run::note_beside_server(noun, out);
    }
    match read_command_line() {
        // It ran without the server, which may have been started since.
        Ok(same) if is_here => without_server(same.command, out),
        _ => done,
    }
}

fn read_command_line() -> Result<Cli, clap::Error> {
    let mut cli = Cli::read(&std::env::args_os().collect::<Vec<_>>())?;
    if let Command::Job(command) = &mut cli.command {
        command.split_task();
    }
    Ok(cli)
}

async fn ask(command: Command, server: &Server, out: &CliOutput) -> CliResult {
    let follows = broken_pipe::follows(&command);
    if follows {
        server.client().wait_from_the_start();
    }
    tokio::select! {
        biased;
        done = Box::pin(carry_out(command, server, out)) => done,
        gone = broken_pipe::reader_gone(), if follows => Err(gone),
    }
}

async fn carry_out(command: Command, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        Command::Job(command) => verb::job::run(command, server, out).await,
        Command::Sweep(command) => verb::sweep::run(command, server, out).await,
        Command::Sandbox(command) => verb::sandbox::run(command, server, out).await,
        Command::Workload(command) => verb::workload::run(command, server, out).await,
        Command::Stack(args) => verb::stack::run(*args, Some(server), out).await,
        Command::Agent(command) => Box::pin(verb::agent::run(command, server, out)).await,
        Command::Key(command) => verb::key::run(command, server, out).await,
        Command::Image(command) => verb::image::run(command, server, out).await,
        Command::Volume(command) => verb::volume::run(command, server, out).await,
        Command::Schedule(command) => verb::schedule::run(command, server, out).await,
        Command::Webhook(command) => verb::webhook::run(command, server, out).await,
        Command::Secret(args) => verb::secret::run(args, Some(server), out).await,
        Command::Node(command) => verb::node::run(command, server, out).await,
        Command::Pool(command) => verb::pool::run(command, server, out).await,
        Command::Cluster(command) => verb::cluster::run(command, server, out).await,
        Command::Peer(command) => verb::peer::run(command, server, out).await,
        Command::Top(args) => verb::top::run(&args, server, out).await,
        Command::Info(args) => verb::info::run(&args, server, out).await,
        Command::Events(args) => verb::events::run(&args, server, out).await,
        Command::Explain(args) => verb::explain::run(&args, server, out).await,
        Command::Ca(command) => verb::ca::run(command, server, out).await,
        Command::Server(command) => verb::server::run(command, server, out).await,
        Command::Backup(args) => verb::backup::backup(&args, server, out).await,
        Command::Restore(args) => verb::backup::restore(&args, server, out).await,
        Command::Namespace(command) => verb::namespace::run(command, server, out).await,
        Command::Mcp => verb::mcp::run(server).await,
        Command::Open(args) => verb::open::run(&args, server, out).await,
        Command::Token(command) => verb::token::run(command, server, out).await,
        Command::Run(_)
        | Command::Example(_)
        | Command::Doctor(_)
        | Command::Context(_)
        | Command::Completion(_) => Ok(Exit::Ok),
    }
}

fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    started(tokio::runtime::Builder::new_multi_thread())
}

fn started(mut builder: tokio::runtime::Builder) -> Result<tokio::runtime::Runtime, Failure> {
    builder.enable_all().build().map_err(|e| {
        Failure::failed(
            prism_types::Fault::Output,
            format!("cannot start threads: {e}; nothing was done"),
        )
    })
}

/// Waits for the work only: a thread that still reads standard input ends with the process.
fn finish<T>(runtime: tokio::runtime::Runtime, work: impl Future<Output = T>) -> T {
    let done = runtime.block_on(work);
    runtime.shutdown_background();
    done
}
