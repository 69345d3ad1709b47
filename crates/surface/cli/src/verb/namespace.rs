//! `namespace`: manage namespaces, their quotas and retention policies.

use clap::{Args, Subcommand};
use prism_api::{NamespaceView, Op, Quota, RetentionChange, RetentionView};
use prism_client::RawRequest;
use prism_types::{Bytes, FailureCause, MilliCpu, Name};
use serde_json::Value;

use crate::exit::{CliResult, Exit, Failure};
use crate::impact::ImpactReport;
use crate::listing::{WatchArgs, show};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::{Server, now, typed, typed_all};

/// Manage namespaces, their quotas and retention.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl namespace create team --cpu 8 --memory 16Gi --sandboxes 10
  prismctl namespace set team --cpu 16 --sandboxes none
  prismctl namespace set team --keep 90d --keep-size 1Gi
  prismctl namespace ls
  prismctl namespace rm team")]
pub enum NamespaceCommand {
    /// Create a namespace
    Create {
        /// Namespace name
        name: Name,
        #[command(flatten)]
        /// Quota flags.
        quota: QuotaArgs,
        #[command(flatten)]
        /// Retention flags.
        keep: KeepArgs,
    },
    /// List namespaces with their usage and quotas
    Ls(WatchArgs),
    /// Change a namespace's quota or retention; omitted settings are unchanged
    Set {
        /// Namespace name
        name: Name,
        #[command(flatten)]
        /// Quota flags.
        quota: QuotaArgs,
        #[command(flatten)]
        /// Retention flags.
        keep: KeepArgs,
    },
    /// Remove a namespace that has no active work, with its finished jobs and snapshots
    Rm {
        /// Namespace name
        name: Name,
    },
}

/// Quota flags; `none` means no limit.
#[derive(Args, Clone, Debug)]
pub struct QuotaArgs {
    /// Total CPUs for tasks and sandboxes, such as 8 or 500m; `none` for no limit
    #[arg(long, value_name = "CPU", value_parser = limit::<MilliCpu>)]
    cpu: Option<Limit<MilliCpu>>,
    /// Total memory for tasks and sandboxes, such as 16Gi
    #[arg(long, value_name = "SIZE", value_parser = limit::<Bytes>)]
    memory: Option<Limit<Bytes>>,
    /// Total disk space, such as 100Gi, including stopped sandboxes, snapshots and agents' files
    #[arg(long, value_name = "SIZE", value_parser = limit::<Bytes>)]
    disk: Option<Limit<Bytes>>,
    /// Maximum number of running tasks
    #[arg(long, value_name = "N", value_parser = limit::<u32>)]
    instances: Option<Limit<u32>>,
    /// Maximum number of active sandboxes
    #[arg(long, value_name = "N", value_parser = limit::<u32>)]
    sandboxes: Option<Limit<u32>>,
    /// Refuse work that does not run in a microVM or VM; `=false` allows it again
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    require_microvm: Option<bool>,
}

/// Retention flags; `default` uses the cluster setting.
#[derive(Args, Clone, Debug)]
pub struct KeepArgs {
    /// How long to keep finished jobs, their output, events and unused snapshots: a duration, `forever` or `default`
    #[arg(long, value_name = "TIME", value_parser = age)]
    keep: Option<String>,
    /// How many finished jobs to keep: a number, `none` for no limit, or `default`
    #[arg(long, value_name = "N", value_parser = kept::<u32>)]
    keep_jobs: Option<String>,
    /// Maximum total size of finished jobs' specs, results and files, such as 1Gi
    #[arg(long, value_name = "SIZE", value_parser = kept::<Bytes>)]
    keep_size: Option<String>,
}

fn age(text: &str) -> Result<String, String> {
    if text != "default" {
        prism_daemon::Retention::parse_age(text)?;
    }
    Ok(text.to_owned())
}

fn kept<T: std::str::FromStr<Err: std::fmt::Display>>(text: &str) -> Result<String, String> {
    if text != "default" {
        limit::<T>(text)?;
    }
    Ok(text.to_owned())
}

impl KeepArgs {
    /// Sends what was said, if anything was, and shows the namespace.
    async fn set(self, mut answer: Value, server: &Server, out: &CliOutput) -> Result<(), Failure> {
        let Self {
            keep,
            keep_jobs,
            keep_size,
        } = self;
        let view: NamespaceView = typed(&answer)?;
        if keep.is_some() || keep_jobs.is_some() || keep_size.is_some() {
            let ask = RawRequest::new(Op::NamespaceRetention).at(view.name.as_str());
            answer = server
                .ask(ask.json(&RetentionChange {
                    keep,
                    keep_jobs,
                    keep_size,
                }))
                .await?;
        }
        out.doc(&answer, || fields(&answer))?;
        for warning in view.warnings.iter().flatten() {
            out.note(warning);
        }
        Ok(())
    }
}

/// Such as `30d, at most 200,000 jobs and 4.0 GiB`.
fn retention(rule: &RetentionView) -> String {
    let most = retention_limits(rule);
    let age = rule.keep.as_deref().unwrap_or("ever");
    match most.is_empty() {
        true => format!("for {age}"),
        false => format!("for {age}, at most {most}"),
    }
}

/// Formats the limits of one namespace, such as `200,000 jobs and 4.0 GiB`. Empty if there are none.
pub fn retention_limits(rule: &RetentionView) -> String {
    let jobs = rule.keep_jobs.map(|jobs| human::plural(jobs.into(), "job"));
    let most: Vec<String> = jobs
        .into_iter()
        .chain(rule.keep_size.map(|s| human::size(s.0)))
        .collect();
    most.join(" and ")
}

/// An amount, or none: no limit.
#[derive(Clone, Copy, Debug)]
struct Limit<T>(Option<T>);

fn limit<T: std::str::FromStr>(text: &str) -> Result<Limit<T>, String>
where
    T::Err: std::fmt::Display,
{
    match text {
        "none" => Ok(Limit(None)),
        text => {
            let amount = text.parse().map_err(|why: T::Err| why.to_string());
            amount.map(|amount| Limit(Some(amount)))
        }
    }
}

impl QuotaArgs {
    fn request(&self, name: &Name, new: bool) -> RawRequest {
        let request = RawRequest::new(Op::NamespacePut)
            .at(name.as_str())
            .query("new", new);
        match self.require_microvm {
            Some(required) => request.query("require_microvm", required),
            None => request,
        }
    }

    /// A quota in which what is said here replaces what was.
    fn over(&self, old: Quota) -> Quota {
        Quota {
            cpu: self.cpu.map_or(old.cpu, |limit| limit.0),
            memory: self.memory.map_or(old.memory, |limit| limit.0),
            disk: self.disk.map_or(old.disk, |limit| limit.0),
            instances: self.instances.map_or(old.instances, |limit| limit.0),
            sandboxes: self.sandboxes.map_or(old.sandboxes, |limit| limit.0),
        }
    }
}

const UNLIMITED: Quota = Quota {
    cpu: None,
    memory: None,
    disk: None,
    instances: None,
    sandboxes: None,
};

impl NamespaceCommand {
    /// What it is about, and whether it changes anything.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Create { name, .. } | Self::Set { name, .. } | Self::Rm { name } => {
                (Some(name.to_string()), true)
            }
            Self::Ls(_) => (None, false),
        }
    }
}

/// Does it.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(command: NamespaceCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        NamespaceCommand::Create { name, quota, keep } => {
            let request = quota.request(&name, true).json(&quota.over(UNLIMITED));
            let answer = server.ask(request).await?;
            keep.set(answer, server, out).await?;
        }
        NamespaceCommand::Set { name, quota, keep } => {
            let answer = change(server, &name, &quota).await?;
            keep.set(answer, server, out).await?;
        }
        NamespaceCommand::Ls(watch) => {
            let ask = RawRequest::new(Op::NamespaceList);
            show(server, out, ask, 1_000_000, watch, listing).await?;
        }
        NamespaceCommand::Rm { name } => {
            let impact = ImpactReport::of(Op::NamespaceRemove, name.as_str(), server).await?;
            let ask = RawRequest::new(Op::NamespaceRemove).at(name.as_str());
            server.ask(ask).await?;
            impact.print(out);
            out.note(&format!(
                "removed namespace {name}, with its finished jobs and its snapshots"
            ));
        }
    }
    Ok(Exit::Ok)
}

/// Changes what is said and nothing else, whoever changes the rest meanwhile.
async fn change(server: &Server, name: &Name, quota: &QuotaArgs) -> Result<Value, Failure> {
    let said = [
        ("cpu", quota.cpu.is_some()),
        ("memory", quota.memory.is_some()),
        ("disk", quota.disk.is_some()),
        ("instances", quota.instances.is_some()),
        ("sandboxes", quota.sandboxes.is_some()),
    ];
    let known = server
        .ask(RawRequest::new(Op::NamespaceGet).at(name.as_str()))
        .await?;
    let ask = quota.request(name, false).query("merge", true);
    // Each that is said is taken away, and set again unless it is none.
    let ask = said
        .iter()
        .filter(|(_, is_said)| *is_said)
        .fold(ask, |ask, (field, _)| ask.query("unlimited", field));
    match server.ask(ask.json(&quota.over(UNLIMITED))).await {
        // A server of an earlier release takes only the whole.
        Err(e) if e.has_cause(FailureCause::UnknownParameter) => {
            let whole = quota.over(typed(&known["quota"])?);
            server.ask(quota.request(name, false).json(&whole)).await
        }
        answer => answer,
    }
}

/// Such as `2 of 8`; what is not limited is the amount alone.
fn of(used: String, most: Option<String>) -> String {
    match most {
        Some(most) => format!("{used} of {most}"),
        None => used,
    }
}

fn columns(n: &NamespaceView) -> [(&'static str, String); 5] {
    let (u, q) = (&n.used, &n.quota);
    let size = |bytes: Bytes| human::size(bytes.0);
    [
        ("cpu", of(u.cpu.to_string(), q.cpu.map(|c| c.to_string()))),
        ("memory", of(size(u.memory), q.memory.map(size))),
        ("disk", of(size(u.disk), q.disk.map(size))),
        (
            "instances",
            of(u.instances.to_string(), q.instances.map(|n| n.to_string())),
        ),
        (
            "sandboxes",
            of(u.sandboxes.to_string(), q.sandboxes.map(|n| n.to_string())),
        ),
    ]
}

fn kept_now(n: &NamespaceView) -> String {
    let kept = n.kept_jobs.zip(n.kept_size);
    kept.map_or(String::new(), |(jobs, size)| {
        format!("{}, {}", human::plural(jobs, "job"), human::size(size.0))
    })
}

fn fields(answer: &Value) -> Table {
    let mut t = Table::fields();
    if let Ok(n) = typed::<NamespaceView>(answer) {
        t.row(["name", n.name.as_str()]);
        for (name, text) in columns(&n) {
            t.row([name, &text]);
        }
        t.row(["jobs", &n.used.jobs.to_string()]);
        if n.require_microvm == Some(true) {
            t.row(["requires", "microVMs"]);
        }
        if let Some(rule) = &n.retention {
            t.row(["keeps", &retention(rule)]);
            t.row(["kept", &kept_now(&n)]);
        }
    }
    t
}

fn listing(items: &[Value]) -> Result<Table, Failure> {
    let mut t = Table::new([
        ("name", Column::Whole),
        ("cpu", Column::Whole),
        ("memory", Column::Whole),
        ("disk", Column::Whole),
        ("instances", Column::Whole),
        ("sandboxes", Column::Whole),
        ("jobs", Column::ExtraRight),
        ("age", Column::ExtraRight),
        ("keeps", Column::Extra),
        ("kept", Column::Extra),
        ("requires", Column::Extra),
    ]);
    let now = now();
    for n in typed_all::<NamespaceView>(items)? {
        let [cpu, memory, disk, instances, sandboxes] = columns(&n).map(|(_, text)| text);
        let age = match n.created.0 {
            0 => String::new(),
            _ => human::age(n.created, now),
        };
        let jobs = n.used.jobs.to_string();
        let name = n.name.to_string();
        let requires = match n.require_microvm {
            Some(true) => "microVMs",
            _ => "",
        };
        let keeps = n.retention.as_ref().map(retention).unwrap_or_default();
        t.row([
            name,
            cpu,
            memory,
            disk,
            instances,
            sandboxes,
            jobs,
            age,
            keeps,
            kept_now(&n),
            requires.to_owned(),
        ]);
    }
    Ok(t)
}
