//! Entry point of `prismd`. Reads the configuration, starts a node and waits for shutdown.

use std::io::Write;

use std::process::ExitCode;
use std::sync::Arc;

mod address_change;
mod addresses;
mod announce;
mod args;
mod borrowed;
mod caveats;
mod container_init;
mod dev_log;
mod drivers;
mod e2b;
mod end;
mod etcd;
mod force_start;
mod guests;
mod help;
mod history;
mod issuer;
mod journal;
mod keep;
mod local_runs;
mod notify;
mod offers;
mod output;
mod places;
mod purge;
mod score;
mod services;
mod settings;
mod signals;
mod startup_memory;
mod telemetry;
mod timeouts;

use args::Args;
use clap::CommandFactory;
use prism_daemon::{NodeConfig, NodeError};
use prism_server::ServerExtension;
use prism_telemetry::trace;
use prism_types::{Fault, Reason};
use settings::{Mode, Settings};
use signals::ShutdownSignals;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Exit code for an invalid configuration.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let armed = prism_failpoints::arm();
    prism_embedded::install();
    // Before any thread or runtime exists: a supervisor is single-threaded.
    prism_egress::maybe_relay();
    prism_sandbox::maybe_supervise();
    prism_server::maybe_service_process();
    container_init::set_up();
    prism_sys::memory::tune_allocator();
    // On failure, the previous limit still applies.
    let _ = prism_sys::creds::raise_open_files();
    if std::env::var_os(prism_failpoints::FAULTS_ENV).is_some_and(|v| v == "list") {
        print!("{}", prism_failpoints::list());
        return ExitCode::SUCCESS;
    }
    let definition =
        || help::hide_cluster_flags_in_dev(prism_cli::without_empty_variables(Args::command()));
    let words = Vec::from_iter(std::env::args_os());
    let args = prism_cli::short_help::parse(definition, help::SHORT, &words)
        .and_then(|matches| Args::read(&matches));
    let args = match args {
        Ok(args) => args,
        Err(e) => return prism_cli::report_usage_error(&e),
    };
    if let Some(done) = run_offline_command(&args) {
        return done;
    }
    let unread_config = places::unread_config_warning(&args);
    let settings = match Settings::read(args) {
        Ok(settings) => settings,
        Err(message) => {
            let unread_config = unread_config
                .map(|why| format!("; {why}"))
                .unwrap_or_default();
            let message = format!("{message}{unread_config}; nothing was started");
            let code = Fault::Usage.as_code();
            return fail(code, EXIT_USAGE, &message, Some("prismd --help"));
        }
    };
    start_logging(&settings);
    if let Some(why) = unread_config {
        tracing::warn!("{why}");
    }
    match armed {
        Ok(Some(faults)) => tracing::warn!(
            faults,
            "FAILPOINTS ARE ARMED: this server will inject failures; unset PRISM_FAULTS for normal use"
        ),
        Ok(None) => {}
        Err(why) => {
            let message = format!("{why}; nothing was started");
            return fail(Fault::Usage.as_code(), EXIT_USAGE, &message, None);
        }
    }
    run(settings)
}

/// Runs the node until a shutdown signal or a fatal error.
fn run(settings: Settings) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(e) => {
            let message = format!("cannot start threads: {e}; nothing was started");
            return fail(Reason::Internal.as_code(), 1, &message, None);
        }
    };
    let data = settings.data_dir.clone();
    let missing_token_file = settings.absent_token_file.clone();
    let stops_proxy = stops_external_work(&settings);
    let served = runtime.block_on(serve(settings));
    trace::flush();
    match served {
        Ok(()) => {
            // The node does not stop a proxy that runs in its own container.
            if stops_proxy && let Err(why) = prism_daemon::end_proxy(&data) {
                tracing::warn!("{why}");
            }
            local_runs::wait();
            ExitCode::SUCCESS
        }
        Err(failed)
            if failed.code == Fault::Usage.as_code()
                && let Some(file) = missing_token_file =>
        {
            let message = format!("{} does not exist: {}", file.display(), failed.message);
            fail(failed.code, 1, &message, failed.next)
        }
        Err(failed) => match places::diagnose_data_dir(failed.code, &data) {
            Some((message, next)) => fail(failed.code, 1, &message, Some(&next)),
            None => fail(failed.code, 1, &failed.message, failed.next),
        },
    }
}

/// Whether Docker containers and libvirt VMs stop with the daemon.
fn stops_external_work(settings: &Settings) -> bool {
    settings.mode == Mode::Dev
        && (settings.drivers.docker_host.is_some() || settings.guests.libvirt_uri.is_some())
}

/// Prints a fatal error and also sets it as the systemd status, because not every account can read the journal.
fn fail(code: &'static str, exit: u8, message: &str, next: Option<&str>) -> ExitCode {
    notify::status(message);
    prism_cli::fail(code, exit, message, next)
}

/// Runs the subcommands that start no node. Returns `None` if a node should start.
fn run_offline_command(args: &Args) -> Option<ExitCode> {
    let usage_error = |why: &str| prism_cli::fail(Fault::Usage.as_code(), EXIT_USAGE, why, None);
    if matches!(args.command, Some(args::DaemonCommand::Version)) {
        // A closed standard output is not a failure.
        let _ = writeln!(std::io::stdout(), "prismd {}", *args::VERSION);
        return Some(ExitCode::SUCCESS);
    }
    if let Some(request) = args.recover() {
        return Some(match request {
            Ok((data, yes)) => {
                let code = Fault::DataInUse.as_code();
                match prism_daemon::is_running(&data)
                    .then(|| places::diagnose_data_dir(code, &data))
                    .flatten()
                {
                    Some((message, next)) => prism_cli::fail(code, 1, &message, Some(&next)),
                    None => prism_cli::recover(&data, yes),
                }
            }
            Err(why) => usage_error(&why),
        });
    }
    if let Some(into) = args.manual() {
        let written = prism_cli::manual(help::hide_cluster_flags_in_dev(Args::command()), into);
        return Some(written.map_or_else(
            |e| {
                let message = format!("cannot write manual pages into {}: {e}", into.display());
                prism_cli::fail(Fault::Output.as_code(), 1, &message, None)
            },
            |()| ExitCode::SUCCESS,
        ));
    }
    let directories = match args.end()? {
        Ok(directories) => directories,
        Err(why) => return Some(usage_error(&why)),
    };
    if let Some(args::DaemonCommand::ForceStart { workloads, yes }) = &args.command {
        return Some(force_start::run(&directories.0, workloads, *yes));
    }
    let removes = matches!(
        args.command,
        Some(args::DaemonCommand::End { remove_files: true })
    );
    let result = prism_sandbox::reaping_supervisors(|| match args.command {
        Some(args::DaemonCommand::Purge { yes }) => purge::purge(&directories, yes),
        _ => end::end(&directories, removes)
            .map(|runs| format!("tasks and sandboxes stopped: {runs}")),
    });
    Some(match result {
        Ok(summary) => {
            // A closed standard output is not a failure.
            let _ = writeln!(std::io::stdout(), "{summary}");
            ExitCode::SUCCESS
        }
        Err(end::EndError::DaemonRunning(why)) => {
            prism_cli::fail(Fault::DataInUse.as_code(), 1, &why, None)
        }
        Err(end::EndError::Failed(why)) => prism_cli::fail(Fault::DataDir.as_code(), 1, &why, None),
    })
}

/// An error that stops the daemon: its code, message and suggested next command.
struct FatalError {
    code: &'static str,
    message: String,
    next: Option<&'static str>,
}

impl From<NodeError> for FatalError {
    fn from(e: NodeError) -> Self {
        Self {
            code: e.code(),
            message: e.to_string(),
            next: Some(e.next()),
        }
    }
}

fn start_logging(settings: &Settings) {
    let level = settings.log_level.parse().unwrap_or(LevelFilter::INFO);
    // `openraft` is very noisy at `info`, and warns of every failed call. The store logs when a
    // server becomes unreachable instead.
    let mut filter = Targets::new()
        .with_default(level)
        .with_target("openraft", level.min(LevelFilter::WARN));
    if level < LevelFilter::DEBUG {
        let errors = level.min(LevelFilter::ERROR);
        filter = filter.with_targets([
            ("openraft::core", errors),
            ("openraft::engine::handler::replication_handler", errors),
            ("openraft::replication", errors),
            (
                "openraft::replication::snapshot_transmitter",
                LevelFilter::OFF,
            ),
        ]);
    }
    let log = tracing_subscriber::fmt::layer()
        .with_writer(journal::Stderr::new(settings.log_json))
        // Logging errors would go to standard error too, which panics if it is unwritable, such as
        // a file on a full disk.
        .log_internal_errors(false);
    let registry = tracing_subscriber::registry();
    let ansi = std::io::IsTerminal::is_terminal(&std::io::stderr())
        && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
    if settings.log_json {
        registry.with(log.json().with_filter(filter)).init();
    } else if settings.mode == Mode::Dev && level < LevelFilter::DEBUG {
        let log = log.with_ansi(ansi).event_format(dev_log::ShortLines);
        registry.with(log.with_filter(filter)).init();
    } else {
        registry
            .with(log.with_ansi(ansi).with_filter(filter))
            .init();
    }
}

/// Builds the node configuration that all roles share.
fn node_config(settings: &Settings) -> NodeConfig {
    let mut config = NodeConfig::new(settings.data_dir.clone());
    config.name = settings.name.clone();
    config.labels = settings.labels.clone();
    config.api = settings.api;
    config.api_tls = settings.api_tls;
    config.tls = settings.tls.clone();
    config.grpc = settings.grpc;
    config.drivers = settings.drivers.clone();
    config.guests = settings.guests.clone();
    config.services = settings.services.proxy.clone();
    config.extension = Some(Arc::new(ServerExtension {
        public_url: settings.public_url.clone(),
        e2b: settings.e2b.clone(),
        history: settings.history.clone(),
        acme: settings.services.acme.clone(),
        stops_external_workloads: stops_external_work(settings),
        force_kill: (settings.mode == Mode::Dev).then_some(&signals::HURRY),
    }));
    config.retention = settings.retention;
    config.timeouts = settings.timeouts;
    config.score_weights = settings.score_weights;
    config.offers = settings.offers.clone();
    config.cors_origins = settings.cors_origins.clone();
    config.allow_unsandboxed = settings.allow_plain;
    config.rights = settings.rights;
    config.allow_pool_programs = settings.allow_pool_programs;
    config.pressure_threshold = settings.pressure_threshold;
    config.cluster_listen = settings.serf;
    config.advertise = settings.advertise.clone();
    config.etcd = settings.etcd.clone();
    config.vault = settings.vault.issuer.clone();
    config.secrets_vault = settings.vault.secrets.clone();
    config.strict_join = settings.strict_join;
    config.ignore_outdated_nodes = settings.ignore_outdated_nodes;
    config.announce_mdns = settings.announce_mdns;
    config.forget_workers_after = settings.forget_workers_after;
    config.sandboxes_in_memory = settings.mode == Mode::Dev;
    config.report_status = notify::status;
    config.remove_servers_after = settings.remove_gone_after;
    config.is_container_main = container_init::is_main_process();
    config.runs_end_with_node = settings.mode == Mode::Dev || container_init::is_main_process();
    config
}

/// Warns about other Prism data on this machine, and records where a service stores its data.
fn check_other_data(settings: &Settings) {
    if let Ok(defaults) = places::default_data_dirs() {
        end::warn_of_abandoned_work(&settings.data_dir, &defaults);
    }
    if notify::is_service() {
        places::link_service_data(&settings.data_dir);
    }
    if settings.mode == Mode::Bootstrap {
        places::warn_of_worker_data(&settings.data_dir);
    }
}

async fn serve(settings: Settings) -> Result<(), FatalError> {
    check_other_data(&settings);
    telemetry::start(&settings.telemetry).await?;
    let is_dev = settings.mode == Mode::Dev;
    if !is_dev {
        signals::ignore_hangups();
    }
    let mut config = node_config(&settings);
    config.token_name = match settings.mode {
        Mode::Dev => Some("dev"),
        Mode::Bootstrap => Some("bootstrap"),
        Mode::Join | Mode::Expect => {
            config.join = Some(settings.join.clone());
            config.bootstrap_expect = settings.expect;
            None
        }
        Mode::Worker => return run_worker(config, settings).await,
    };
    let mut node = prism_daemon::start(config).await.inspect_err(|e| {
        if let NodeError::Removed(_) = e {
            end::after_removal(&settings.data_dir);
        }
    })?;
    trace::set_node_name(node.name.as_str());
    // Install the handlers before announcing readiness, so that an immediate signal still causes a graceful shutdown.
    let mut shutdown = ShutdownSignals::listen(is_dev);
    let announced = tokio::select! {
        announced = announce::server(&settings, &node) => announced,
        () = shutdown.requested() => {
            node.stop().await;
            return Ok(());
        }
    };
    let previous_context = match announced {
        Ok(previous_context) => previous_context,
        Err(message) => {
            node.stop().await;
            return Err(FatalError {
                code: Fault::Contexts.as_code(),
                message: format!("{message}; the node was stopped"),
                next: Some("set XDG_CONFIG_HOME to another writable directory"),
            });
        }
    };
    let address = node.guessed_address;
    let failed = tokio::select! {
        outcome = node.failed() => Some(outcome),
        why = address_change::watch(address) => {
            node.stop().await;
            return Err(address_moved(why));
        }
        () = shutdown.requested() => None,
    };
    if let Some(previous_context) = previous_context
        && let Err(e) = prism_cli::context::restore_after_dev(previous_context)
    {
        tracing::warn!(error = %e, "cannot restore the previous prismctl context");
    }
    if let Some(Err(e)) = failed {
        if let prism_daemon::ControlError::Removed(_) = e {
            node.stop().await;
            end::after_removal(&settings.data_dir);
        }
        return Err(leader_stopped(e, settings.etcd.is_some()));
    }
    tracing::info!("stopping");
    node.stop().await;
    Ok(())
}

fn address_moved(why: impl std::fmt::Display) -> FatalError {
    FatalError {
        code: Fault::Unreachable.as_code(),
        message: format!("{why}; exiting so that systemd restarts prismd; running work continues"),
        next: None,
    }
}

/// Converts a control plane failure into the daemon's fatal error.
fn leader_stopped(e: prism_daemon::ControlError, on_etcd: bool) -> FatalError {
    if let prism_daemon::ControlError::Removed(_) = &e {
        return NodeError::Control(e).into();
    }
    let cause = std::error::Error::source(&e)
        .map(|c| format!(": {c}"))
        .unwrap_or_default();
    let (fault, next) = match on_etcd {
        true => (Fault::Etcd, "check etcd, then restart prismd"),
        false => (
            Fault::DiskFailed,
            "check the disk that holds the data directory, then restart prismd",
        ),
    };
    FatalError {
        code: fault.as_code(),
        message: format!("the leader stopped: {e}{cause}; running work continues"),
        next: Some(next),
    }
}

/// Runs a worker node until shutdown.
async fn run_worker(config: NodeConfig, settings: Settings) -> Result<(), FatalError> {
    if let Some(options) = settings.borrowed.clone() {
        return borrowed::run(config, &settings, options).await;
    }
    let node = prism_daemon::start_worker(config, settings.join.clone()).await?;
    let mut shutdown = ShutdownSignals::listen(false);
    // The package starts a server first, so a machine that became a worker later may have a stale context.
    if let Ok(token) =
        std::fs::read_to_string(settings.data_dir.with_file_name("server").join("token"))
        && let Err(why) = prism_cli::context::deselect_stopped_server(token.trim_end())
    {
        tracing::warn!(%why, "prismctl still uses the context of this machine's former server");
    }
    announce::worker(&settings, &node);
    shutdown.requested().await;
    tracing::info!("stopping");
    node.stop().await;
    Ok(())
}
