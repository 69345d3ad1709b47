//! The `prismctl` command line: subcommands and output formatting. Talks to clusters only through
//! `prism-client`. `src/bin/prismctl.rs` calls [`main`]; `prismd` uses [`context::save`] and [`dirs`].

#![forbid(unsafe_code)]

mod attach_args;
mod broken_pipe;
mod bulk;
mod cli;
pub mod context;
pub mod context_merge;
mod environment;
mod error_pages;
mod examples;
mod exit;
mod git;
mod help;
mod image_build;
mod impact;
mod input;
mod json_arg;
mod kinds;
mod known_servers;
mod lints;
mod listing;
mod local;
mod log_lines;
mod manual;
mod missing_files;
mod missing_script;
mod model_args;
mod offload_args;
mod output;
mod platform;
mod project;
mod prompt;
mod script_file;
mod server;
mod server_hints;
mod server_startup;
mod settings;
pub mod short_help;
pub mod signals;
mod spec_file;
mod stdio;
mod symlinks;
mod typed_secrets;
mod ulimits;
mod upload_filter;
mod upload_links;
mod usage_error;
mod verb;
mod volumes;
mod work;

use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use cli::{Cli, Command};
use exit::{CliResult, Exit, Failure};
pub use manual::manual;
use output::CliOutput;
pub use platform::raise_open_files;
use prism_local_runs::backend;
pub use prism_local_runs::dirs;
use prism_types::Reason;
use server::Server;
use settings::Globals;
pub use settings::{debug_requested, without_empty_variables};
pub use typed_secrets::hide_secrets;
use verb::job::JobCommand;
use verb::model::{ModelCommand, PriceCommand};
use verb::pipeline::{self, PipelineCommand};
use verb::run::RunAccess;
use verb::sweep::SweepCommand;
use work::WorkCommand;
use work::manage::ManageRequest;

/// Runs the command line of this process. Must be called before any thread or runtime exists.
pub fn main() -> ExitCode {
    match verb::completion::serve_request() {
        Ok(false) => {}
        Ok(true) => return ExitCode::SUCCESS,
        Err(e) => return usage_error::report(&e),
    }
    let cli = match read_command_line() {
        Ok(cli) => cli,
        Err(e) => return usage_error::report(&e),
    };
    let mut out = CliOutput::stdio(cli.globals.output, cli.globals.verbose || debug_requested());
    out.ignores_broken_pipe = broken_pipe::has_outcome(&cli.command);
    let exit = dispatch(cli, &out).unwrap_or_else(|failure| {
        print_failure(&failure);
        failure.exit()
    });
    ExitCode::from(exit.code())
}

/// Prints a failure to standard error.
fn print_failure(failure: &Failure) {
    if failure.is_quiet() {
        return;
    }
    let terminal = std::io::stderr().is_terminal();
    let text = failure.render(
        terminal.then(output::columns),
        terminal && output::colours(),
    );
    let text = if is_journal() {
        text.lines().map(|line| format!("<3>{line}\n")).collect()
    } else {
        format!("{text}\n")
    };
    // If standard error is closed, the exit code still reports the failure.
    let _ = write!(stdio::stderr(), "{text}");
}

/// Whether standard error is the systemd journal stream named by `JOURNAL_STREAM`.
pub fn is_journal() -> bool {
    let stream = std::env::var("JOURNAL_STREAM").unwrap_or_default();
    rustix::fs::fstat(std::io::stderr())
        .is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// Prints a fatal error in the format of `prismctl` and returns the exit code. Used by `prismd`.
pub fn fail(code: &'static str, exit: u8, message: &str, next: Option<&str>) -> ExitCode {
    let mut failure = Failure::internal(message).code(code);
    if let Some(next) = next {
        failure = failure.next(next);
    }
    print_failure(&failure);
    ExitCode::from(exit)
}

/// Prints help or version output unchanged, or a usage error in the format of `prismctl`. Used by `prismd`.
pub fn report_usage_error(e: &clap::Error) -> ExitCode {
    usage_error::report(e)
}

/// Runs `prismctl server recover` on a data directory. Used by `prismd`.
pub fn recover(data: &std::path::Path, yes: bool) -> ExitCode {
    let out = CliOutput::stdio(output::Format::Table, false);
    let result =
        runtime().and_then(|r| run_to_completion(r, verb::recover::recover(data, yes, &out)));
    let exit = result.unwrap_or_else(|failure| {
        print_failure(&failure);
        failure.exit()
    });
    ExitCode::from(exit.code())
}

/// Runs a subcommand. Those that need no server are handled first, without a runtime where possible.
fn dispatch(cli: Cli, out: &CliOutput) -> CliResult {
    let globals = cli.globals;
    match cli.command {
        Command::Completion(args) => verb::completion::run(&args, out),
        Command::Apply(args) => with_server(args.command()?, &globals, out),
        Command::Manage(command) => ManageRequest::from(command).run(&globals, out),
        Command::ManageKind(request) => request.run(&globals, out),
        Command::Version(args) => {
            run_to_completion(runtime()?, verb::version::run(&args, &globals, out))
        }
        Command::Context(command) => verb::context::run(command, &globals, out),
        Command::Example(args) => verb::example::run(&args, out),
        Command::Explain(args) => match args.page(out) {
            Some(result) => result,
            None => with_server(Command::Explain(args), &globals, out),
        },
        Command::Doctor(args) => runtime()?.block_on(verb::doctor::run(&args, &globals, out)),
        Command::Login(args) => runtime()?.block_on(verb::login::log_in(args, &globals, out)),
        Command::Backup(args) if args.check => verb::backup::check(&args, out),
        Command::Server(verb::server::ServerCommand::Recover(args)) => {
            run_to_completion(runtime()?, verb::recover::run(&args, out))
        }
        Command::Deploy(args) if args.print_dockerfile => {
            verb::deploy::print_dockerfile(&args, out)
        }
        Command::Stack(args) if args.is_local() => {
            run_to_completion(runtime()?, verb::stack::run(*args, None, out))
        }
        Command::Run(args) => verb::run::run(&args, &globals, out),
        Command::Server(verb::server::ServerCommand::BootstrapToken) => {
            verb::server::bootstrap_token(out)
        }
        Command::Secret(args) if args.local || applies_to_local_runs(&globals, out)? => {
            backend::require()?;
            run_to_completion(runtime()?, verb::secret::run(args, None, out))
        }
        command @ (Command::Image(_)
        | Command::Volume(_)
        | Command::Model(ModelCommand::Price(PriceCommand::Ls { .. })))
            if applies_to_local_runs(&globals, out)? =>
        {
            run_to_completion(
                runtime()?,
                local::with_node(out, async |server| execute(command, server, out).await),
            )
        }
        other => with_server(other, &globals, out),
    }
}

/// Whether `run` would run locally, so that image, volume and secret commands apply to local runs.
/// If so, prints a note.
fn applies_to_local_runs(globals: &Globals, out: &CliOutput) -> Result<bool, Failure> {
    let is_local = !backend::is_remote_only()
        && server_startup::target(globals)?
            .as_ref()
            .is_none_or(verb::run::is_stopped_dev);
    if is_local {
        out.note("no server is configured or reachable; this command applies to local runs");
    }
    Ok(is_local)
}

/// Runs a command against the stored local runs.
fn without_server(command: Command, out: &CliOutput) -> CliResult {
    run_to_completion(runtime()?, Box::pin(on_local_runs(command, out)))
}

async fn on_local_runs(mut command: Command, out: &CliOutput) -> CliResult {
    if backend::is_remote_only() {
        return Err(settings::no_server(None));
    }
    if pipeline::local::has_subject(&command) {
        return Box::pin(pipeline::local::run(command, out)).await;
    }
    if let Command::Calls(args) = &mut command
        && args.work.is_none()
        && let Some((id, name)) = verb::run::latest_job()
    {
        out.note(&format!("using the latest local run, {name}"));
        args.work = Some(id);
    }
    let as_job = match &command {
        Command::Ls(args) if verb::run::has_any() => {
            return args.run(None, out).await;
        }
        Command::Work(work) => work.for_local_run().transpose()?,
        _ => None,
    };
    let command = as_job.map_or(command, Command::Job);
    let access = required_access(&command);
    let job = job_of(&command);
    let unknown = job
        .clone()
        .filter(|job| !verb::run::has_run(job, RunAccess::Read));
    let is_local_retry = is_retry_of_run(&command);
    if let Command::Job(command) = &command
        && let Some(result) = verb::job::local_runs::run_multi_job(command, out).await
    {
        return result;
    }
    let outcome = match (command, job) {
        (Command::Job(JobCommand::Rm(args)) | Command::Sweep(SweepCommand::Rm(args)), _)
            if verb::run::has_any() =>
        {
            Some(verb::job::remove_local(&args, out).await)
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
            let query = async |server: &Server| execute(command, server, out).await;
            verb::run::with_latest_run(&job, access, out, query).await
        }
        _ => None,
    };
    outcome.unwrap_or_else(|| match settings::no_server(unknown.as_deref()) {
        failure if is_local_retry => Err(failure.next(RUN_AGAIN)),
        failure => Err(failure),
    })
}

const RUN_AGAIN: &str = "this was a local run: repeat the same `prismctl run` command to retry failed tasks, adding --local if a server is now configured";

fn may_use_raw_terminal(command: &Command) -> bool {
    use verb::workload::WorkloadCommand::{Console, Exec};
    if let Command::Stack(args) = command {
        return args.runs_command();
    }
    matches!(
        command,
        Command::Sandbox { .. }
            | Command::Workload(Exec(_) | Console(_))
            | Command::Work(WorkCommand::Exec { .. })
            | Command::Ssh(_)
    )
}

fn is_retry_of_run(command: &Command) -> bool {
    matches!(command, Command::Job(JobCommand::Retry(_)))
        && job_of(command).is_some_and(|job| verb::run::has_run(&job, RunAccess::Read))
}

fn required_access(command: &Command) -> RunAccess {
    match command {
        Command::Sweep(
            SweepCommand::Get { .. } | SweepCommand::Files(_) | SweepCommand::Report { .. },
        ) => RunAccess::Peek,
        Command::Sweep(SweepCommand::Extend { .. } | SweepCommand::Finish { .. }) => RunAccess::Run,
        Command::Job(JobCommand::Cancel(_)) => RunAccess::Cancel,
        Command::Job(JobCommand::Rm(_)) | Command::Sweep(SweepCommand::Rm(_)) => RunAccess::Peek,
        Command::Job(command) if command.needs_no_run() => RunAccess::Peek,
        Command::Explain(_) | Command::Calls(_) => RunAccess::Peek,
        Command::Model(command) if !command.changes() => RunAccess::Peek,
        _ if command.about().mutates => RunAccess::Change,
        _ => RunAccess::Read,
    }
}

/// The job that a command refers to, if any.
fn job_of(command: &Command) -> Option<String> {
    match command {
        Command::Job(_) | Command::Sweep(_) => command.about().subject,
        Command::Explain(args) => Some(args.job().to_owned()),
        Command::Calls(args) => args.job().map(str::to_owned),
        Command::Model(command) => command.job().map(str::to_owned),
        // `NAME.3` is a task of the job NAME.
        Command::Work(command) => command.job()?.split('.').next().map(str::to_owned),
        _ => None,
    }
}

/// Whether a command refers to local runs even though a server is configured.
fn targets_local_runs(
    command: &Command,
    target: &settings::Target,
    globals: &Globals,
    out: &CliOutput,
) -> Result<bool, Failure> {
    if pipeline::local::overrides_server(command, target, globals, out)? {
        return Ok(true);
    }
    let names = match command {
        Command::Job(JobCommand::Retry(_)) => Vec::new(),
        Command::Job(command) => command.names(),
        _ => job_of(command).into_iter().collect(),
    };
    let access = required_access(command);
    let local_jobs: Vec<&str> = names
        .iter()
        .map(|name| name.rsplit_once('.').map_or(&**name, |(job, _task)| job))
        .filter(|job| verb::run::has_run(job, access))
        .collect();
    let all_local = !local_jobs.is_empty() && local_jobs.len() == names.len();
    if local_jobs
        .iter()
        .all(|job| job.parse::<prism_types::JobId>().is_ok())
    {
        return Ok(all_local);
    }
    let is_gone = || target.is_implicit_dev() && !context::is_listening_locally(&target.api);
    if !matches!(access, RunAccess::Change | RunAccess::Cancel) || is_gone() {
        return Ok(false);
    }
    runtime()?.block_on(async {
        let server = Server::new(target, globals.request_timeout(), out)?;
        verb::run::reject_ambiguous_names(&local_jobs, &server).await
    })?;
    Ok(all_local)
}

/// Passes an explicit `--timeout` to the subcommands that wait.
fn pass_timeout(command: &mut Command, globals: &Globals, out: &CliOutput) {
    match (globals.explicit_timeout(), command) {
        (Some(limit), Command::Job(command)) => command.limit(limit, out),
        (Some(limit), Command::Pipeline(command)) => command.limit(limit),
        (Some(_), Command::Sandbox(command)) => command.note_timeout(out),
        (Some(limit), Command::Workload(command)) => command.limit(limit, out),
        (Some(limit), Command::Agent(command)) => command.limit(limit),
        (Some(limit), Command::Build(args)) => args.limit(limit),
        (Some(limit), Command::Deploy(args)) => args.time_limit = args.time_limit.or(Some(limit)),
        (Some(limit), Command::Stack(args)) => args.limit(limit),
        (Some(limit), Command::Work(command)) => command.limit(limit),
        _ => {}
    }
}

/// The kind of local run that a list leaves out when it comes from a server.
fn listed_local_noun(command: &Command) -> Option<&'static str> {
    match command {
        Command::Ls(_) | Command::Job(JobCommand::Ls { .. }) => Some("job"),
        Command::Sweep(SweepCommand::Ls { .. }) => Some("sweep"),
        Command::Pipeline(PipelineCommand::Ls(_)) => Some("pipeline"),
        Command::Calls(args) if args.work.is_none() => Some("job"),
        _ => None,
    }
}

fn with_server(mut command: Command, globals: &Globals, out: &CliOutput) -> CliResult {
    pass_timeout(&mut command, globals, out);
    if let Some(namespace) = &globals.namespace {
        verb::run::set_namespace(namespace);
    }
    let Some(target) = server_startup::target(globals)? else {
        return without_server(command, out);
    };
    if !target.explicit && targets_local_runs(&command, &target, globals, out)? {
        return without_server(command, out);
    }
    let error_context = command.about();
    let local_job =
        job_of(&command).filter(|job| verb::run::has_run(job, required_access(&command)));
    let listed = listed_local_noun(&command);
    let is_list =
        listed.is_some() || matches!(command, Command::Sweep(SweepCommand::Compare { .. }));
    let has_local_pipeline = !target.explicit && pipeline::local::has_subject(&command);
    let has_local_data =
        || local_job.is_some() || has_local_pipeline || is_list && verb::run::has_any();
    if target.is_implicit_dev() && has_local_data() && !context::is_listening_locally(&target.api) {
        if local_job.is_some() && !matches!(command, Command::Job(JobCommand::Retry(_))) {
            out.note(&format!(
                "the server at {} is not running; using the local run instead",
                target.api
            ));
        }
        return without_server(command, out);
    }
    let is_local_retry = is_retry_of_run(&command);
    let mut is_local = false;
    let result = run_to_completion(runtime()?, async {
        let mut server = Server::new(&target, globals.request_timeout(), out)?;
        // A raw terminal forwards Ctrl-C to the sandbox, so the user could not interrupt this wait.
        if !may_use_raw_terminal(&command) {
            server = server.retrying_across_reboots(globals);
        }
        let result = match command {
            Command::Ssh(args) => Box::pin(verb::ssh::run(*args, &server, out, globals)).await,
            command => execute(command, &server, out).await,
        };
        if let (Err(e), Some(job), false) = (&result, &local_job, target.explicit) {
            is_local = e.reason() == Some(Reason::NotFound) && !server.has_job(job).await;
        }
        if let Some(job) = local_job.as_ref().filter(|_| !is_local && !target.explicit) {
            verb::run::note_later_run(job, &server, out).await;
        }
        result.map_err(|failure| match failure.reason() {
            Some(Reason::NotFound) if is_local_retry => failure.next(RUN_AGAIN),
            None if failure.exit() == Exit::Unreachable && !target.explicit => {
                verb::run::suggest_local_id(
                    server.add_hint(failure, &error_context),
                    local_job.as_deref(),
                )
            }
            _ => server.add_hint(failure, &error_context),
        })
    });
    if let Some(noun) = listed
        && result.is_ok()
        && !target.explicit
        && out.format == output::Format::Table
    {
        verb::run::note_hidden_local_runs(noun, out);
    }
    is_local |= has_local_pipeline && result.as_ref().is_err_and(pipeline::local::is_unknown_name);
    match read_command_line() {
        // The job ran locally, possibly before the server was started.
        Ok(reparsed) if is_local => without_server(reparsed.command, out),
        _ => result,
    }
}

fn read_command_line() -> Result<Cli, clap::Error> {
    let mut cli = Cli::read(&std::env::args_os().collect::<Vec<_>>())?;
    if let Command::Job(command) = &mut cli.command {
        command.split_task();
    }
    Ok(cli)
}

async fn execute(command: Command, server: &Server, out: &CliOutput) -> CliResult {
    let follows = broken_pipe::follows(&command);
    if follows {
        server.client().enable_outage_wait();
    }
    tokio::select! {
        biased;
        result = Box::pin(run_subcommand(command, server, out)) => result,
        () = image_build::termination_after_build() => Ok(Exit::Interrupted),
        gone = broken_pipe::reader_gone(), if follows => Err(gone),
    }
}

async fn run_subcommand(command: Command, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        Command::Ls(args) => Box::pin(args.run(Some(server), out)).await,
        Command::Work(command) => Box::pin(command.run(server, out)).await,
        Command::Job(command) => verb::job::run(command, server, out).await,
        Command::Sweep(command) => verb::sweep::run(command, server, out).await,
        Command::Pipeline(command) => Box::pin(pipeline::run(command, server, out)).await,
        Command::Sandbox(command) => verb::sandbox::run(command, server, out).await,
        Command::Workload(command) => verb::workload::run(command, server, out).await,
        Command::Build(args) => Box::pin(verb::build::run(*args, server, out)).await,
        Command::Deploy(args) => Box::pin(verb::deploy::run(&args, server, out)).await,
        Command::Env(command) => Box::pin(verb::deploy::env::run(command, server, out)).await,
        Command::App(command) => verb::app::run(command, server, out).await,
        Command::Stack(args) => verb::stack::run(*args, Some(server), out).await,
        Command::Agent(command) => Box::pin(verb::agent::run(command, server, out)).await,
        Command::Key(command) => verb::key::run(command, server, out).await,
        Command::Image(command) => verb::image::run(command, server, out).await,
        Command::Volume(command) => Box::pin(verb::volume::run(command, server, out)).await,
        Command::Repository(command) => verb::repository::run(command, server, out).await,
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
        Command::Usage(args) => verb::usage::run(args, server, out).await,
        Command::Allowance(command) => verb::allowance::run(command, server, out).await,
        Command::Calls(args) => Box::pin(args.run(server, out)).await,
        Command::Model(command) => Box::pin(command.run(server, out)).await,
        Command::Namespace(command) => verb::namespace::run(command, server, out).await,
        Command::Mcp => verb::mcp::run(server).await,
        Command::Open(args) => verb::open::run(&args, server, out).await,
        Command::Token(command) => verb::token::run(command, server, out).await,
        Command::User(command) => verb::user::run(command, server, out).await,
        Command::Oidc(command) => verb::oidc::run(command, server, out).await,
        Command::Logout => verb::login::log_out(server, out).await,
        Command::Whoami => verb::login::whoami(server, out).await,
        Command::Run(_)
        | Command::Apply(_)
        | Command::Manage(_)
        | Command::ManageKind(_)
        | Command::Version(_)
        | Command::Ssh(_)
        | Command::Login(_)
        | Command::Example(_)
        | Command::Doctor(_)
        | Command::Context(_)
        | Command::Completion(_) => Ok(Exit::Ok),
    }
}

fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    build_runtime(tokio::runtime::Builder::new_multi_thread())
}

fn build_runtime(mut builder: tokio::runtime::Builder) -> Result<tokio::runtime::Runtime, Failure> {
    builder.enable_all().build().map_err(|e| {
        Failure::failed(
            prism_types::Fault::Output,
            format!("cannot start threads: {e}; nothing was done"),
        )
    })
}

/// Runs `work` to completion without waiting for background threads, which may be blocked on standard input.
fn run_to_completion<T>(runtime: tokio::runtime::Runtime, work: impl Future<Output = T>) -> T {
    let result = runtime.block_on(work);
    runtime.shutdown_background();
    result
}
