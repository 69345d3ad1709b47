//! The top-level command line and its help. Each subcommand defines its arguments in its own module.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use prism_api::WorkType;
use prism_types::nearest;

use crate::server::ErrorContext;
use crate::settings::Globals;
use crate::work::manage::{ManageCommand, ManageRequest};
use crate::work::{self, WorkCommand};
use crate::{help, kinds, short_help, verb};

const ABOUT: &str = "Run jobs, services, sandboxes and agents on your own machines";

const LONG_ABOUT: &str = "\
Run jobs, services, sandboxes and agents on your own machines.

`prismctl run FILE` needs no server: it runs a job, sweep or pipeline locally, shows progress, prints the result and \
leaves nothing running. Most other commands use the server of the current context, or the one selected with \
--api or --context.";

const AFTER_HELP: &str = "\
Examples:
  prismctl example digits                    create an example project
  prismctl run digits/sweep.yaml             run a parameter sweep
  prismctl deploy                            build and serve this directory
  prismctl apply agent.yaml                  start the work that a file defines
  prismctl ls                                list all work
  prismctl logs web --follow                 follow the output of any work
  prismctl exec -it web -- sh                open a shell in it
  prismctl open                              open the dashboard
  prismctl doctor                            check this machine's setup

Exit codes:
  0    success
  1    failure
  2    invalid command line or file; nothing was done
  3    some tasks completed and some did not
  4    the server is unreachable, or the token became invalid while waiting
  130  interrupted (Ctrl-C)
  `exec` and `ssh` exit with the status of their command.

Files and environment:
  $XDG_CONFIG_HOME/prism/contexts.toml   saved cluster connections
  $XDG_CONFIG_HOME/prism/servers         servers learned by each context
  $XDG_STATE_HOME/prism/run              data of local runs
  PRISM_API PRISM_TOKEN PRISM_CONTEXT PRISM_NAMESPACE PRISM_TIMEOUT PRISM_OUTPUT
  PRISM_PIN PRISM_CA   verify an HTTPS server by key pin or CA file
  PRISM_CLEAR_TEXT=1   allow sending a token to a remote host over HTTP
  Flags override environment variables, which override the contexts file.
  NO_COLOR disables colours. DEBUG=true turns on --verbose.";

/// The whole command line.
#[derive(Parser, Debug)]
#[command(
    name = "prismctl",
    version,
    about = ABOUT,
    long_about = LONG_ABOUT,
    after_help = AFTER_HELP,
    max_term_width = 110,
    subcommand_required = true,
    arg_required_else_help = true,
    infer_long_args = false
)]
pub struct Cli {
    /// Flags accepted by every subcommand.
    #[command(flatten)]
    pub globals: Globals,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The top-level subcommands.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Run a job, sweep, pipeline, script or command and print its result; needs no server
    Run(Box<verb::run::RunArgs>),
    /// Build and run a directory, and print its URL
    Deploy(Box<verb::deploy::DeployArgs>),
    /// List and change an app's environment variables, without a build
    #[command(subcommand)]
    Env(verb::deploy::env::EnvCommand),
    /// List the apps that `deploy` has created, and show their settings
    #[command(subcommand)]
    App(verb::app::AppCommand),
    /// Create or update the work that a file defines
    Apply(work::apply::WorkApplyArgs),
    /// List work of every kind
    Ls(work::ls::WorkListArgs),
    /// The commands that take any kind of work.
    #[command(flatten)]
    Work(WorkCommand),
    /// The commands that show or change any kind of work.
    #[command(flatten)]
    Manage(ManageCommand),
    /// One of those commands under the subcommand of a kind, such as `agent stop`.
    #[command(skip)]
    ManageKind(ManageRequest),
    /// Connect to running work with OpenSSH, without sshd in its image
    Ssh(Box<verb::ssh::SshArgs>),
    /// List model calls with their tokens, cost and latency
    Calls(Box<verb::model::calls::CallsArgs>),
    /// Build an image from a Dockerfile on the cluster
    Build(Box<verb::build::BuildArgs>),
    /// Create an example project, or list the examples
    Example(verb::example::ExampleArgs),
    /// Submit and manage jobs, and read their results
    #[command(subcommand)]
    Job(verb::job::JobCommand),
    /// Submit and manage parameter sweeps
    #[command(subcommand)]
    Sweep(verb::sweep::SweepCommand),
    /// Run several jobs and sweeps as the stages of one file
    #[command(subcommand)]
    Pipeline(verb::pipeline::PipelineCommand),
    /// Create sandboxes, run commands in them and copy files
    #[command(subcommand)]
    Sandbox(verb::sandbox::SandboxCommand),
    /// Deploy and manage long-running services
    #[command(subcommand, aliases = ["service", "services"])]
    Workload(verb::workload::WorkloadCommand),
    /// Run Compose files as stacks of workloads
    Stack(Box<verb::stack::StackArgs>),
    /// Manage jobs and sweeps that run at set times
    #[command(subcommand)]
    Schedule(verb::schedule::ScheduleCommand),
    /// Run programs that continue after crashes and long waits
    #[command(subcommand)]
    Agent(verb::agent::AgentCommand),
    /// Read, write and watch the keys that agents share
    #[command(subcommand)]
    Key(verb::key::KeyCommand),
    /// Pull, load, list and remove container images
    #[command(subcommand)]
    Image(verb::image::ImageCommand),
    /// Create, back up, restore and move named volumes
    #[command(subcommand)]
    Volume(verb::volume::VolumeCommand),
    /// Add, list and remove backup repositories
    #[command(subcommand)]
    Repository(verb::repository::RepositoryCommand),
    /// Store passwords and keys for jobs and sandboxes
    Secret(verb::secret::SecretArgs),
    /// Notify a URL when work finishes or fails
    #[command(subcommand)]
    Webhook(verb::webhook::WebhookCommand),
    /// Inspect, cordon, drain and remove nodes
    #[command(subcommand)]
    Node(verb::node::NodeCommand),
    /// Borrow machines from Slurm or a cloud while work is waiting
    #[command(subcommand)]
    Pool(verb::pool::PoolCommand),
    /// Add, list and remove other Prism clusters that can run this cluster's jobs
    #[command(subcommand)]
    Cluster(verb::cluster::ClusterCommand),
    /// List and remove the servers that replicate the cluster's state
    #[command(subcommand)]
    Peer(verb::peer::PeerCommand),
    /// Create join tokens, or recover from a loss of quorum
    #[command(subcommand)]
    Server(verb::server::ServerCommand),
    /// Manage the certificate authority and block cluster members
    #[command(subcommand)]
    Ca(verb::ca::CaCommand),
    /// Open the dashboard in a browser, logged in
    Open(verb::open::OpenArgs),
    /// Serve Model Context Protocol tools to an AI client on standard input and output
    Mcp,
    /// Show a summary of the cluster
    Info(verb::info::InfoArgs),
    /// Show resource use, throughput, failures and recent events
    Top(verb::top::TopArgs),
    /// Print or follow the event log
    Events(verb::events::EventsArgs),
    /// Explain the state of a job, task, pipeline, sandbox, workload or node, or an error code
    Explain(verb::explain::ExplainArgs),
    /// Check this machine's setup and report missing features
    Doctor(verb::doctor::DoctorArgs),
    /// Create, list and revoke access tokens
    #[command(subcommand)]
    Token(verb::token::TokenCommand),
    /// Log in by approving a code in the dashboard
    Login(verb::login::LoginArgs),
    /// Revoke the token from `login`
    Logout,
    /// Show your identity and permissions
    Whoami,
    /// List users and revoke their access
    #[command(subcommand)]
    User(verb::user::UserCommand),
    /// Configure login through an OpenID Connect provider
    #[command(subcommand)]
    Oidc(verb::oidc::OidcCommand),
    /// Manage namespaces, their quotas and retention
    #[command(subcommand)]
    Namespace(verb::namespace::NamespaceCommand),
    /// Show CPU, memory and GPU time and model calls by namespace, user, node or kind
    Usage(verb::usage::UsageArgs),
    /// Manage GPU quotas and monthly allowances
    #[command(subcommand)]
    Allowance(verb::allowance::AllowanceCommand),
    /// Manage the budgets of model calls and the prices of models
    #[command(subcommand)]
    Model(verb::model::ModelCommand),
    /// Back up the cluster's state to a file, or verify a backup
    Backup(verb::backup::BackupArgs),
    /// Restore a backup into a new, empty cluster
    Restore(verb::backup::RestoreArgs),
    /// Manage saved cluster connections and select the current one
    #[command(subcommand)]
    Context(verb::context::ContextCommand),
    /// Print the versions of this client and of the server
    Version(verb::version::VersionArgs),
    /// Print a shell completion script
    Completion(verb::completion::CompletionArgs),
}

impl Command {
    /// Describes the command's subject, so that an error can suggest a fix.
    pub fn about(&self) -> ErrorContext {
        let (noun, has_ls, (subject, mutates)) = self.description();
        ErrorContext {
            noun,
            has_ls,
            subject,
            mutates,
        }
    }

    /// The fields of [`Self::about`], in their order.
    fn description(&self) -> (&'static str, bool, (Option<String>, bool)) {
        match self {
            Self::Run(_) => ("job", true, (None, true)),
            Self::Job(c) => ("job", true, c.about()),
            Self::Sweep(c) => ("sweep", true, c.about()),
            Self::Pipeline(c) => ("pipeline", true, c.about()),
            Self::Sandbox(c) => ("sandbox", true, c.about()),
            Self::Workload(c) => ("workload", true, c.about()),
            Self::Deploy(_) => ("workload", true, (None, true)),
            Self::Env(c) => ("app", true, (None, c.changes())),
            Self::App(_) => ("app", true, (None, false)),
            Self::Build(args) => ("build", true, (None, args.changes())),
            Self::Stack(args) => ("stack", true, (None, args.changes())),
            Self::Agent(c) => ("agent", true, (None, c.changes())),
            Self::Key(c) => ("key", true, (None, c.changes())),
            Self::Image(c) => {
                let load = !matches!(c, verb::image::ImageCommand::Ls(_));
                ("image", true, (None, load))
            }
            Self::Volume(c) => ("volume", true, (None, c.changes())),
            Self::Repository(c) => {
                let ls = matches!(c, verb::repository::RepositoryCommand::Ls(_));
                ("repository", true, (None, !ls))
            }
            Self::Schedule(c) => ("schedule", true, c.about()),
            Self::Webhook(c) => (
                "webhook",
                true,
                (None, !matches!(c, verb::webhook::WebhookCommand::Ls(_))),
            ),
            Self::Secret(_) => ("secret", true, (None, false)),
            Self::Node(c) => ("node", true, c.about()),
            Self::Token(verb::token::TokenCommand::Ls(_)) => ("token", true, (None, false)),
            Self::Token(_) => ("token", true, (None, true)),
            Self::Pool(c) => ("pool", true, (None, c.changes())),
            Self::Cluster(c) => (
                "cluster",
                true,
                (None, !matches!(c, verb::cluster::ClusterCommand::Ls(_))),
            ),
            Self::Peer(c) => ("peer", true, c.about()),
            Self::Usage(_) => ("usage", false, (None, false)),
            Self::Allowance(c) => ("allowance", true, c.about()),
            Self::Model(c) => ("model", false, (None, c.changes())),
            Self::Namespace(c) => ("namespace", true, c.about()),
            Self::User(_) | Self::Oidc(_) | Self::Login(_) | Self::Logout | Self::Whoami => {
                ("token", false, (None, false))
            }
            Self::Open(_) => ("login link", false, (None, false)),
            Self::Backup(_) => ("backup", false, (None, false)),
            Self::Restore(_) => ("backup", false, (None, true)),
            Self::Server(c) => ("join token", false, (None, c.changes())),
            Self::Ca(c) => ("node", true, (None, c.changes())),
            Self::Explain(_) => ("job", true, (None, false)),
            Self::Apply(_)
            | Self::Ls(_)
            | Self::Work(_)
            | Self::Manage(_)
            | Self::ManageKind(_)
            | Self::Ssh(_)
            | Self::Calls(_) => ("work", false, (None, false)),
            Self::Info(_) | Self::Mcp | Self::Top(_) | Self::Events(_) => {
                ("job", false, (None, false))
            }
            Self::Doctor(_)
            | Self::Context(_)
            | Self::Completion(_)
            | Self::Example(_)
            | Self::Version(_) => ("context", false, (None, false)),
        }
    }
}

impl Cli {
    /// The whole command line, with the shared verbs and the grouped help.
    pub fn definition() -> clap::Command {
        help::grouped(kinds::add_shared_verbs(Self::command()))
    }

    /// Reads a shared verb, such as `sweep logs`, as the command that it was copied from.
    fn shared_verb(matches: &ArgMatches) -> Option<Result<Command, clap::Error>> {
        let (noun, of_noun) = matches.subcommand()?;
        let verb = of_noun.subcommand_name()?;
        if kinds::manage_verbs(noun).contains(&verb) {
            return Some(ManageRequest::of_noun(noun, of_noun).map(Command::ManageKind));
        }
        let kind = WorkType::named(noun)?;
        let row = kinds::row(kind);
        if row.job_verbs.contains(&verb) {
            return Some(FromArgMatches::from_arg_matches(of_noun).map(Command::Job));
        }
        row.common_verbs.contains(&verb).then(|| {
            WorkCommand::from_arg_matches(of_noun).map(|it| Command::Work(it.limited_to(kind)))
        })
    }

    /// Parses a command line. `args[0]` is the program name.
    ///
    /// # Errors
    /// Returns help or version output, or a usage error with the closest valid word.
    pub fn read(args: &[OsString]) -> Result<Self, clap::Error> {
        // Building every subcommand takes longer than a short task, so try `run` alone first. Help
        // and errors come from the full parser.
        let only_run = || {
            let run =
                <crate::verb::run::RunArgs as clap::Args>::augment_args(clap::Command::new("run"));
            <Globals as clap::Args>::augment_args(clap::Command::new("prismctl")).subcommand(run)
        };
        let read = |command| crate::without_empty_variables(command).try_get_matches_from(args);
        let full = || crate::without_empty_variables(Self::definition());
        args.get(1)
            .filter(|verb| *verb == "run")
            .and_then(|_| read(only_run()).ok())
            .map_or_else(|| short_help::parse(full, short_help::PRISMCTL, args), Ok)
            .and_then(|matches| {
                let mut globals = Globals::from_arg_matches(&matches)?;
                globals.note_sources(&matches);
                let command = Self::shared_verb(&matches)
                    .unwrap_or_else(|| Command::from_arg_matches(&matches))?;
                Ok(Self { globals, command })
            })
            .map_err(|e| suggest(e, args))
    }
}

/// Maps other tools' subcommand names to ours, most likely match first.
const SYNONYMS: &[(&str, &[&str])] = &[
    ("add", &["create"]),
    ("create", &["apply"]),
    ("delete", &["rm", "cancel", "down"]),
    ("deploy", &["apply"]),
    ("describe", &["get", "info"]),
    ("inspect", &["get", "info"]),
    ("kill", &["cancel", "stop", "rm"]),
    ("list", &["ls"]),
    ("new", &["create"]),
    ("ps", &["ls"]),
    ("remove", &["rm", "cancel", "down"]),
    ("rm", &["cancel", "down"]),
    ("show", &["get", "info"]),
    ("status", &["get", "info"]),
    ("stop", &["cancel", "rm"]),
];

/// Adds suggestions that clap's similarity check misses: other tools' names, and short subcommands
/// with two letters swapped.
fn suggest(mut e: clap::Error, args: &[OsString]) -> clap::Error {
    let unknown = match e.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(word)) => word.clone(),
        _ => return e,
    };
    let mut root = Cli::definition();
    root.build();
    let mut current = &root;
    let words = args.iter().skip(1).filter_map(|a| a.to_str());
    for word in words.take_while(|word| *word != unknown) {
        current = current.find_subcommand(word).unwrap_or(current);
    }
    let known: Vec<&str> = current
        .get_subcommands()
        .map(clap::Command::get_name)
        .collect();
    let synonyms = SYNONYMS.iter().find(|(word, _)| *word == unknown);
    let ours = synonyms.and_then(|(_, ours)| ours.iter().find(|word| known.contains(word)));
    let similar = || match e.get(ContextKind::SuggestedSubcommand) {
        Some(_) => None,
        None => nearest(&unknown, known.iter().copied()),
    };
    let suggestion = ours.copied().or_else(similar).map(str::to_owned);
    if let Some(suggestion) = suggestion {
        e.insert(
            ContextKind::SuggestedSubcommand,
            ContextValue::Strings(vec![suggestion]),
        );
    }
    e
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::error::ErrorKind;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        let words: Vec<OsString> = std::iter::once("prismctl")
            .chain(line.split_whitespace())
            .map(OsString::from)
            .collect();
        Cli::read(&words)
    }

    #[test]
    fn clap_definition_is_valid() {
        Cli::definition().debug_assert();
    }

    const DOCUMENTED: &[&str] = &[
        "run examples/digits/sweep.yaml -o json",
        "run f.yaml --new",
        "build api -f x -t a --target b --build-arg K=V --secret c",
        "build ls --watch",
        "deploy shop --name a --image host",
        "deploy --git a.git --with postgres --volume /data --route a --route b",
        "env set shop A=1 --env-file prod.env",
        "app get shop --settings",
        "apply -f web.yaml --detach",
        "ls workloads agent --watch",
        "logs stack/shop/web -f --tail 5 --since 1h",
        "exec -it web --slot 1 -- sh",
        "cp job/train:out . --task 3",
        "forward web 8080:80",
        "get job/train type/chat -o json",
        "stop a b --yes",
        "rm shop --volumes --accept-data-loss -d",
        "rollback shop/web --to 2",
        "app restart shop",
        "agent stop chat/ada",
        "stack rollback -p shop web",
        "service ls",
        "version --client",
        "sweep logs x --task 3 --tail 5",
        "schedule logs nightly",
        "agent wait a --time-limit 1m",
        "build wait web",
        "example",
        "example digits",
        "job submit job.yaml --wait --name x",
        "job submit --array 100000 -- echo {index}",
        "job ls --watch",
        "job get 01k8z3v6m0000000000000000a",
        "job results x -o ndjson",
        "job logs x --task 3 --follow --stderr",
        "job wait x",
        "job cancel x",
        "job retry x",
        "job update x --concurrency 4 --time-limit none --priority -1",
        "sweep update x --time-limit 2h",
        "job pause x",
        "job resume x",
        "sweep run f.yaml",
        "run pipeline.yaml --dry-run",
        "pipeline submit pipeline.yaml --new --wait",
        "pipeline ls --state failed --watch -o csv",
        "pipeline wait x --time-limit 1h",
        "pipeline logs x/train --task 3",
        "pipeline rm x y",
        "sweep ls",
        "sweep get x -o yaml",
        "sweep cancel x",
        "sweep pause x",
        "sweep resume x",
        "sandbox create --name box --lifetime 30m",
        "sandbox ls --watch",
        "sandbox exec box -- sh -c true",
        "sandbox exec -i -t box -- sh",
        "sandbox cp ./a box:/work/a",
        "sandbox snapshot box",
        "sandbox logs box",
        "sandbox rm box",
        "repository add r node://n2 --passphrase-file key",
        "volume restore db --backup ab --as copy",
        "volume export db -",
        "volume backups db --watch -o csv",
        "volume schedule --stack shop --every 6h --keep 3",
        "volume unschedule --cluster",
        "node drain n1 --move-volumes",
        "node recover n1 --to n2",
        "workload apply web.yaml --time-limit 30s",
        "workload apply - --detach",
        "stack up -d -f a.yaml -f b.yaml -p shop --profile debug --engine docker",
        "stack --git https://git.example/shop#main --env-file prod.env plan",
        "agent run agent.yaml --name a --input -1 --detach",
        "agent run a --max-cost 5 --network internet -- python3 agent.py",
        "agent ls --state parked,failed --watch",
        "agent get a/b --steps -o csv",
        "agent logs a -f --tail 5",
        "agent send --topic news -",
        "agent call a review @draft.json",
        "agent approve a --deny -m no",
        "agent state a --out saved",
        "agent resume a --step pay --result null",
        "agent upgrade a -- python3 agent.py",
        "agent rm a b",
        "key set lock mine --if-version 0",
        "key watch plan",
        "stack config -o json",
        "stack ls --watch",
        "stack get shop --webhook",
        "stack logs shop web --follow --tail 10",
        "stack down --volumes",
        "job submit --service db --service cache.lab -- true",
        "sandbox create --service db",
        "schedule ls --watch -o csv",
        "schedule get nightly --watch",
        "schedule pause nightly",
        "schedule resume nightly",
        "schedule run nightly",
        "schedule rm nightly",
        "secret set db --vault kv/db#password",
        "workload ls --watch",
        "workload get web --watch",
        "workload logs web -f --slot 1",
        "workload rm web api --volumes",
        "workload apply -f web.yaml --revision-id 4f2a --if-match 3.7",
        "workload plan examples/service",
        "workload get web --instances -o csv",
        "workload history web --watch",
        "workload logs web --tail 10",
        "workload exec -it web --slot 1 -- sh",
        "workload scale web 3",
        "workload stop web api",
        "workload start web --detach",
        "workload restart web",
        "workload rollback web --to 2",
        "job submit --constraint zone=a,b --preempt -- true",
        "sandbox create --constraint rack!=r1",
        "sandbox snapshot --ls --watch",
        "secret ls --watch",
        "node get n1",
        "image load ./x.tar --name x",
        "image ls",
        "node ls",
        "node top --watch",
        "node info n1",
        "node drain n1 --deadline 10m --detach",
        "node cordon n1",
        "node uncordon n1",
        "peer ls --watch",
        "peer rm n3",
        "peer key ls",
        "peer key install --key-file f",
        "peer key use 0a0b0c0d",
        "peer key remove 0a0b0c0d",
        "server bootstrap-token",
        "info",
        "top --window 6h --once",
        "events --follow",
        "explain PRISM-T003",
        "doctor -o json",
        "token create ci --role submitter --expires-in 90d",
        "token create eyes --role viewer --namespace team --namespace b --resource jobs --verb read --expires-in 1d",
        "token ls",
        "ca issue ada --role operator --namespace team --expires-in 30d --out ./keys",
        "ca rotate",
        "ca rotate --finish",
        "context add lab --api https://h:8008 --pin 0707070707070707070707070707070707070707070707070707070707070707 --cert a.pem --key a.key",
        "namespace create team --cpu 8 --memory 16Gi",
        "namespace set team --sandboxes none",
        "namespace ls",
        "usage --by user,kind --from 2026-10",
        "allowance set token:ci --gpu 1 --cpu-hours none",
        "allowance set type:chat --model-usd 50 --model-rate none",
        "calls chat/alice --turn 2 --model m --since 1h --watch -o csv",
        "calls --id 01k8z3v6m0000000000000000a-3",
        "model budget a --max-model-usd 5 --max-model-tokens none --accept-unmetered",
        "model price set a/b:* --input-usd 1 --output-usd 2 -o json",
        "agent resume a --max-model-usd 5",
        "allowance ls",
        "allowance rm token:ci",
        "namespace rm team",
        "events --kind audit",
        "events --verify",
        "token revoke 01k8z3v6m0000000000000000a",
        "context ls",
        "context use dev",
        "context add lab --api http://10.0.0.1:8008",
        "server recover --data-dir /var/lib/prism/server --yes",
        "backup cluster.prism --passphrase-file key",
        "backup --check cluster.prism",
        "restore cluster.prism",
        "completion bash",
        "--api http://h --timeout 5s -v job ls",
    ];

    #[test]
    fn documented_command_lines_parse() {
        for line in DOCUMENTED {
            parse(line).unwrap_or_else(|e| panic!("{line}: {e}"));
        }
    }

    /// In `token create`, the global `--namespace` flag sets the scope of the token.
    #[test]
    fn token_create_accepts_repeated_namespaces() {
        for line in [
            "token create x --namespace team --namespace b",
            "--timeout 5s token create x --namespace team --namespace b",
        ] {
            let parsed = format!("{:?}", parse(line).unwrap().command);
            let expected = r#"namespace: [Name("team"), Name("b")]"#;
            assert!(parsed.contains(expected), "{parsed}");
        }
        let none = format!("{:?}", parse("token create x").unwrap().command);
        assert!(none.contains("namespace: []"), "{none}");
    }

    #[test]
    fn typos_get_the_closest_suggestion() {
        for (line, suggested) in [
            ("jbo ls", "job"),
            ("sanbox ls", "sandbox"),
            ("job sl", "ls"),
            ("--api http://h node inof x", "info"),
            ("job sumbit x", "submit"),
            ("job submit --wiat x", "--wait"),
            ("job ls --outptu json", "--output"),
            ("completion bsh", "bash"),
            ("job ls -o tabel", "table"),
        ] {
            let text = parse(line).unwrap_err().to_string();
            assert!(text.contains(suggested), "{line}: {text}");
        }
        let e = parse("job ls --timeout soon").unwrap_err();
        assert_eq!(e.kind(), ErrorKind::ValueValidation);
        assert_eq!(e.exit_code(), 2);
        assert!(e.to_string().contains("such as 90s"), "{e}");
    }

    /// Every `prismctl WORD WORD` in help texts and error pages must name existing subcommands.
    #[test]
    fn help_renders_and_mentions_only_existing_subcommands() {
        let mut root = Cli::definition();
        root.build();
        let mut texts: Vec<String> = crate::error_pages::ALL
            .iter()
            .map(|(_, p)| (*p).to_owned())
            .collect();
        render(&root, &mut texts);
        assert!(texts.len() > 60);
        for text in &texts {
            for mention in text.split("prismctl ").skip(1) {
                let words: Vec<&str> = mention
                    .split(|c: char| c.is_whitespace() || matches!(c, '`' | ',' | '.' | '\'' | ')'))
                    .take_while(|w| !w.is_empty() && w.bytes().all(|b| b.is_ascii_lowercase()))
                    .take(2)
                    .collect();
                let Some(first) = words.first() else { continue };
                let noun = root
                    .find_subcommand(first)
                    .unwrap_or_else(|| panic!("prismctl {mention}"));
                // `build` also takes a directory.
                if let (true, Some(second)) = (noun.is_subcommand_required_set(), words.get(1)) {
                    assert!(noun.find_subcommand(second).is_some(), "prismctl {mention}");
                }
            }
        }
    }

    fn render(command: &clap::Command, texts: &mut Vec<String>) {
        let text = command.clone().render_long_help().to_string();
        assert!(
            command.get_about().is_some(),
            "{} has no help",
            command.get_name()
        );
        let examples = command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        let long = examples.lines().find(|l| l.chars().count() > 80);
        assert_eq!(long, None, "too wide for a terminal of 80 columns");
        texts.push(text);
        for sub in command.get_subcommands().filter(|s| s.get_name() != "help") {
            render(sub, texts);
        }
    }
}
