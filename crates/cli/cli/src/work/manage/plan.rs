//! The table of which subcommands each verb runs for each kind. Does no I/O.

use std::ffi::OsString;

use prism_api::WorkType::{Agent, Build, Job, Pipeline, Sandbox, Schedule, Stack, Sweep, Workload};
use prism_app::AddonKind;
use prism_types::Reason;

use super::subject::Activity::{Finished, Paused, Running};
use super::subject::SubjectKind::{AgentType, App, Work};
use super::subject::{Subject, SubjectPart};
use crate::exit::Failure;
use crate::output::text::quoted;
use Flag::{AcceptDataLoss, Detach, TimeLimit, To, Volumes, Watch};
use Verb::{Get, Restart, Rm, Rollback, Start, Stop};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Get,
    Rm,
    Stop,
    Start,
    Restart,
    Rollback,
}

impl Verb {
    pub(super) fn word(self) -> &'static str {
        self.forms().0
    }

    pub(super) fn participle(self) -> &'static str {
        self.forms().1
    }

    fn forms(self) -> (&'static str, &'static str) {
        match self {
            Get => ("get", "shown"),
            Rm => ("rm", "removed"),
            Stop => ("stop", "stopped"),
            Start => ("start", "started"),
            Restart => ("restart", "restarted"),
            Rollback => ("rollback", "rolled back"),
        }
    }
}

/// A flag that is passed on. Steps list theirs, because the same spelling can mean something else:
/// the `--time-limit` of `job retry` limits tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flag {
    Watch,
    Detach,
    TimeLimit,
    AcceptDataLoss,
    Volumes,
    To,
}

impl Flag {
    pub(super) fn spelling(self) -> &'static str {
        match self {
            Watch => "--watch",
            Detach => "--detach",
            TimeLimit => "--time-limit",
            AcceptDataLoss => "--accept-data-loss",
            Volumes => "--volumes",
            To => "--to",
        }
    }
}

/// One subcommand to run.
#[derive(Debug)]
pub(super) struct Step {
    words: String,
    names: Vec<String>,
    pub(super) flags: &'static [Flag],
}

impl Step {
    /// The command line, with those of the `given` flags that the subcommand takes.
    pub(super) fn command_line(&self, given: &[(Flag, Option<String>)]) -> Vec<OsString> {
        let mut line = Vec::from_iter(self.words.split(' ').map(str::to_owned));
        for (flag, value) in given.iter().filter(|it| self.flags.contains(&it.0)) {
            line.push(flag.spelling().to_owned());
            line.extend(value.clone());
        }
        line.push("--".to_owned());
        line.extend_from_slice(&self.names);
        line.into_iter().map(OsString::from).collect()
    }
}

fn steps_for(words: &str, names: &[&str], flags: &'static [Flag]) -> Vec<Step> {
    vec![Step {
        words: format!("prismctl {words}"),
        names: names.iter().copied().map(str::to_owned).collect(),
        flags,
    }]
}

/// The subcommands to run, in order. There are none if the subject is already in the wanted state.
///
/// # Errors
/// If the verb does not apply to the subject.
pub(super) fn steps(verb: Verb, subject: &Subject) -> Result<Vec<Step>, Failure> {
    let (name, activity) = (subject.name.as_str(), subject.activity);
    let run = |words: &str, flags| Ok(steps_for(words, &[name], flags));
    let own = |word: &str, flags| run(&format!("{} {word}", subject.kind.word()), flags);
    match (subject.kind, verb) {
        (Work(Stack), _) => stack_steps(verb, subject),
        (Work(Pipeline), _) if subject.part.is_some() => stage_steps(verb, subject),
        (Work(Workload), _) | (App, Rm | Rollback) => Ok(workload_steps(verb, &[name])),
        (App, Stop | Start | Restart) => Ok(app_steps(verb, subject)),

        (Work(Sandbox), Get) if activity == Finished => Ok(steps_for(
            "sandbox get",
            &[subject.id.as_deref().unwrap_or(name)],
            &[],
        )),
        (Work(Job | Sweep | Sandbox | Build) | App, Get) => own("get", &[]),
        (Work(Pipeline | Schedule | Agent), Get) => own("get", &[Watch]),
        (AgentType, Get) => run("agent types", &[Watch]),

        (Work(Job | Sweep | Pipeline | Schedule | Sandbox), Rm) => own("rm", &[]),
        (Work(Agent), Rm) => own("rm", &[Detach, TimeLimit]),
        (AgentType, Rm) => run("agent undeploy", &[Detach, AcceptDataLoss]),

        (Work(Job | Sweep | Pipeline | Build | Agent), Stop) if activity == Finished => {
            Ok(Vec::new())
        }
        // Only the job's subcommand cancels an interrupted local run, or a single task.
        (Work(Sweep), Stop) if subject.is_local || name.contains('.') => run("job cancel", &[]),
        (Work(Job | Sweep | Pipeline | Build), Stop) => own("cancel", &[]),
        (Work(Schedule | Agent), Stop) => own("pause", &[]),
        (Work(Sandbox), Stop) => own("stop", &[]),

        // The saved state of a local run can be a second old, and resuming it twice does no harm.
        (Work(Job | Sweep), Start) if subject.is_local && activity == Running => {
            run("job resume", &[])
        }
        (Work(Job | Sweep), Start | Restart) if subject.is_local => Err(refusal(verb, subject)),
        (Work(Job | Sweep | Pipeline | Sandbox | Agent), Start) if activity == Running => {
            Ok(Vec::new())
        }
        (Work(Job | Sweep | Sandbox), Start) if activity == Paused => own("resume", &[]),
        (Work(Job | Sweep), Start | Restart) if !matches!(activity, Running | Paused) => {
            run("job retry", &[])
        }
        (Work(Schedule | Agent), Start) => own("resume", &[]),
        (Work(Sandbox), Start) => own("start", &[]),

        (Work(Sandbox), Restart) => {
            let mut steps = if activity == Finished {
                Vec::new()
            } else {
                own("stop", &[])?
            };
            steps.extend(own("start", &[])?);
            Ok(steps)
        }
        (AgentType, Rollback) => run("agent rollback", &[To]),
        _ => Err(refusal(verb, subject)),
    }
}

fn workload_steps(verb: Verb, names: &[&str]) -> Vec<Step> {
    let flags: &[Flag] = match verb {
        Get => &[Watch],
        Rm => &[Detach, TimeLimit, AcceptDataLoss, Volumes],
        Stop | Start => &[Detach, TimeLimit],
        Restart => &[Detach, TimeLimit, AcceptDataLoss],
        Rollback => &[Detach, TimeLimit, AcceptDataLoss, To],
    };
    steps_for(&format!("workload {}", verb.word()), names, flags)
}

/// An app's added servers start before its processes, stop after them, and are not restarted.
fn app_steps(verb: Verb, app: &Subject) -> Vec<Step> {
    let is_server = |workload: &&str| {
        let role = workload.strip_prefix(&format!("{}-", app.name));
        role.and_then(AddonKind::named).is_some()
    };
    let workloads = app.workloads.iter().map(String::as_str);
    let (servers, mut processes): (Vec<_>, Vec<_>) = workloads.partition(is_server);
    if processes.is_empty() {
        processes.push(&app.name);
    }
    let order = match verb {
        Stop => [processes, servers].concat(),
        Start => [servers, processes].concat(),
        _ => processes,
    };
    let steps = order.into_iter().map(|it| workload_steps(verb, &[it]));
    steps.flatten().collect()
}

fn stack_steps(verb: Verb, subject: &Subject) -> Result<Vec<Step>, Failure> {
    let stack = subject.name.split('/').next().unwrap_or_default();
    let in_stack = format!("stack {} --project-name={stack}", verb.word());
    Ok(match (verb, &subject.part) {
        (Get | Rollback, Some(SubjectPart::Service { workload, .. })) => {
            workload_steps(verb, &[workload])
        }
        (Stop | Start | Restart, Some(SubjectPart::Service { name, .. })) => {
            steps_for(&in_stack, &[name], &[TimeLimit])
        }
        // A service that could not be looked up must not select the whole stack.
        _ if stack != subject.name => return Err(refusal(verb, subject)),
        (Get, _) => steps_for("stack get", &[stack], &[Watch]),
        (Rm, _) => steps_for("stack down", &[stack], &[Detach, TimeLimit, Volumes]),
        (Rollback, _) => steps_for(&in_stack, &[], &[Detach, TimeLimit, AcceptDataLoss]),
        (Stop | Start | Restart, _) => steps_for(&in_stack, &[], &[TimeLimit]),
    })
}

fn stage_steps(verb: Verb, stage: &Subject) -> Result<Vec<Step>, Failure> {
    match (&stage.part, verb) {
        (Some(SubjectPart::Stage { job: Some(job) }), Get) => Ok(steps_for("job get", &[job], &[])),
        _ => Err(refusal(verb, stage)),
    }
}

/// Explains that a verb does not apply, and names the command to use instead.
fn refusal(verb: Verb, subject: &Subject) -> Failure {
    let (name, argument) = (quoted(&subject.name), subject.argument());
    let whole = quoted(subject.name.split('/').next().unwrap_or_default());
    let next = match (subject.kind, verb, &subject.part) {
        (_, Rm | Stop | Start | Restart, Some(SubjectPart::Stage { job: Some(job) })) => {
            format!("name its job: prismctl {} {job}", verb.word())
        }
        (_, _, Some(SubjectPart::Stage { .. })) => format!("prismctl get pipeline/{whole}"),
        (Work(Stack), Rm, _) => {
            "delete the service from the Compose file, then run: prismctl stack up".to_owned()
        }
        (Work(Stack), ..) => format!("prismctl stack get {whole}"),
        _ if subject.is_local && verb != Rollback => {
            "repeat its `prismctl run` command, which skips the completed tasks".to_owned()
        }
        (Work(Job | Sweep), Restart, _) => {
            format!("it has not finished; run: prismctl stop {argument}; prismctl start {argument}")
        }
        (Work(Pipeline), Start | Restart, _) => {
            "run its file again, which reuses the completed tasks: prismctl run FILE".to_owned()
        }
        (Work(Job | Sweep | Pipeline), ..) => {
            "run the earlier file again: prismctl run FILE".to_owned()
        }
        (Work(Schedule), Restart, _) => format!("to start a run now: prismctl schedule run {name}"),
        (Work(Schedule), ..) => "apply the earlier file: prismctl apply FILE".to_owned(),
        (Work(Build), Rm, _) => "remove its image instead: prismctl image rm NAME".to_owned(),
        (Work(Build), ..) => "build the image again: prismctl build -t NAME".to_owned(),
        (Work(Sandbox), ..) => {
            "create a sandbox from a snapshot: prismctl sandbox create --snapshot ID".to_owned()
        }
        (Work(Agent), Rollback, _) => format!(
            "roll back its type with `prismctl rollback type/TYPE`, or start from a past turn: prismctl agent fork {name} --at TURN --as NEW"
        ),
        (Work(Agent), ..) => format!(
            "resume it with `prismctl start {argument}`, or replace its program with `prismctl agent upgrade`"
        ),
        (AgentType, Stop, _) => {
            format!("stop its agents by name; to list them: prismctl agent ls --type {name}")
        }
        (AgentType, Start, _) => format!("resume its agents: prismctl agent resume --type {name}"),
        (AgentType, ..) => "deploy a new version: prismctl agent deploy".to_owned(),
        (Work(Workload) | App, ..) => format!("prismctl get {argument}"),
    };
    let message = format!("`{}` does not apply to {}", verb.word(), subject.label());
    let is_active_job =
        verb == Restart && matches!(subject.kind, Work(Job | Sweep)) && !subject.is_local;
    match is_active_job {
        true => Failure::internal(message).with_reason(Reason::WrongState, ""),
        false => Failure::usage(message),
    }
    .next(next)
}

/// What a `stop` of this subject loses, if it cancels instead of pausing.
pub(super) fn cancellation_notice(subject: &Subject) -> Option<String> {
    const TASKS: &str =
        "running tasks lose their progress, and jobs that need it are cancelled too";
    let effect = match subject.kind {
        _ if subject.activity == Finished => return None,
        Work(Job | Sweep) if subject.is_local => format!("{TASKS}; `start` cannot bring it back"),
        Work(Job | Sweep) => format!("{TASKS}; `start` runs the cancelled tasks again"),
        Work(Pipeline) => "running tasks lose their progress; `start` cannot bring it back, but a new run reuses the completed tasks".to_owned(),
        Work(Build) => "`start` cannot bring it back".to_owned(),
        _ => return None,
    };
    Some(format!("stopping {} cancels it: {effect}", subject.label()))
}
