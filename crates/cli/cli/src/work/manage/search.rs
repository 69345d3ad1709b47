//! Finds the subjects that a name matches, on the server and among the local runs.

use prism_api::{AppView, StackView, WorkType, routes};
use prism_local_runs::backend;
use prism_local_runs::directory::RunDir;
use prism_types::{Name, Reason};
use serde_json::Value;

use super::subject::{Activity, Candidates, Subject, SubjectKind, SubjectPart};
use crate::exit::Failure;
use crate::listing::fetch_all;
use crate::output::CliOutput;
use crate::server::{Server, typed};
use crate::verb::job;
use crate::work::find::Matches;
use crate::work::item::WorkItem;

/// The local runs that have this name.
pub(super) fn local_runs(kind: Option<SubjectKind>, name: &str) -> Vec<Subject> {
    if backend::is_remote_only() {
        return Vec::new();
    }
    let job_name = name.split('.').next().unwrap_or(name);
    let job = RunDir::of_job(job_name).map(|run_dir| {
        let view = run_dir.view_of(job_name).unwrap_or_default();
        let kind = match view["kind"] == "sweep" {
            true => WorkType::Sweep,
            false => WorkType::Job,
        };
        let mut subject = local_subject(kind, name, &view, &run_dir);
        // A run that has just started has saved no view yet.
        subject.id = subject.id.or_else(|| run_dir.job_id(job_name));
        subject
    });
    let run_name = name.split('/').next().unwrap_or(name);
    let pipeline = RunDir::of_pipeline(run_name).and_then(|run_dir| {
        let runs = run_dir.pipeline_runs();
        let view = runs.iter().find(|it| it["id"] == run_name).or(runs.first());
        let view = view.unwrap_or(&Value::Null);
        with_part(
            local_subject(WorkType::Pipeline, name, view, &run_dir),
            view,
        )
    });
    let is_wanted = |it: &Subject| {
        let is_job_of_sweep =
            it.is(WorkType::Sweep) && kind == Some(SubjectKind::Work(WorkType::Job));
        kind.is_none_or(|kind| kind == it.kind) || is_job_of_sweep
    };
    job.into_iter().chain(pipeline).filter(is_wanted).collect()
}

fn local_subject(kind: WorkType, name: &str, view: &Value, run_dir: &RunDir) -> Subject {
    let (activity, status) = match view["status"].as_str() {
        Some(status) if !view["finished"].is_null() => (Activity::Finished, status),
        _ if run_dir.is_running() => (Activity::Running, "RUNNING"),
        _ => (Activity::Paused, "interrupted"),
    };
    Subject {
        id: view["id"].as_str().map(str::to_owned),
        status: status.to_owned(),
        activity,
        is_local: true,
        ..Subject::new(SubjectKind::Work(kind), name)
    }
}

/// Asks the server for everything that has this name.
///
/// # Errors
/// If a lookup fails for another reason than a missing permission.
pub(super) async fn on_server(
    kind: Option<SubjectKind>,
    name: &str,
    server: &Server,
) -> Result<Candidates, Failure> {
    let kinds: &[WorkType] = match &kind {
        None => WorkType::ALL,
        Some(SubjectKind::Work(WorkType::Sweep)) => &[WorkType::Job],
        Some(SubjectKind::Work(kind)) => std::slice::from_ref(kind),
        Some(SubjectKind::App) => &[WorkType::Workload],
        Some(SubjectKind::AgentType) => &[],
    };
    let mut matches = Matches::search(name, kinds, server).await?;
    if kinds.contains(&WorkType::Sandbox) {
        add_kept_sandbox(&mut matches, name, server).await?;
    }
    let mut found = Vec::new();
    for (item, view) in std::mem::take(&mut matches.found) {
        let subject = server_subject(&item, &view, name);
        match kind {
            Some(kind @ SubjectKind::Work(_)) => {
                found.extend(with_part(Subject { kind, ..subject }, &view));
            }
            _ if item.kind == WorkType::Workload => {
                let app = as_app(&subject, server).await?;
                found.extend(app.or(kind.is_none().then_some(subject)));
            }
            _ => found.extend(with_part(subject, &view)),
        }
    }
    if matches!(kind, None | Some(SubjectKind::AgentType))
        && let Some(view) = matches
            .look_up(routes::AgentTypeGet.at(name), server)
            .await?
    {
        found.push(Subject {
            status: view["state"].as_str().unwrap_or_default().to_owned(),
            ..Subject::new(SubjectKind::AgentType, name)
        });
    }
    // The subcommand of a named kind decides for itself whether the token may use it.
    if let Some(kind) = kind.filter(|_| std::mem::take(&mut matches.is_incomplete)) {
        found.push(Subject::new(kind, name));
    }
    Ok(Candidates {
        found,
        is_incomplete: matches.is_incomplete,
    })
}

fn server_subject(item: &WorkItem, view: &Value, name: &str) -> Subject {
    let is_task = matches!(item.kind, WorkType::Job | WorkType::Sweep) && name.contains('.');
    let is_paused = view["paused"] == true || matches!(&*item.status, "PAUSED" | "PARKED");
    let activity = match (item.active, is_paused) {
        _ if is_task => Activity::Unknown,
        (false, _) => Activity::Finished,
        _ if view["reason"] == Reason::Cancelled.as_str() => Activity::Cancelling,
        (true, true) => Activity::Paused,
        (true, false) => Activity::Running,
    };
    let kind = if is_task { WorkType::Job } else { item.kind };
    Subject {
        id: item.id.clone(),
        status: item.status.clone(),
        activity,
        ..Subject::new(SubjectKind::Work(kind), name)
    }
}

/// A sandbox that a reboot or its lifetime has stopped no longer holds its name, but `start` and
/// `rm` still accept that name.
async fn add_kept_sandbox(
    matches: &mut Matches,
    name: &str,
    server: &Server,
) -> Result<(), Failure> {
    let has_sandbox = matches
        .found
        .iter()
        .any(|it| it.0.kind == WorkType::Sandbox);
    if has_sandbox || name.parse::<Name>().is_err() {
        return Ok(());
    }
    let request = routes::SandboxList.query("name", name).flag("kept", true);
    let page = matches.look_up(request, server).await?.unwrap_or_default();
    if let Some(view) = page["items"].get(0) {
        let item = WorkItem::read(WorkType::Sandbox, view)?;
        matches.found.push((item, view.clone()));
    }
    Ok(())
}

/// A name selects the newest job or build. Returns the ID of an older one that is still active.
pub(super) async fn older_active(
    newest: &Subject,
    server: Option<&Server>,
    out: &CliOutput,
) -> Result<Option<String>, Failure> {
    let Some(id) = newest.id.as_deref().filter(|_| !newest.is_named_by_id()) else {
        return Ok(None);
    };
    Ok(match (newest.kind, server.filter(|_| !newest.is_local)) {
        (SubjectKind::Work(WorkType::Job | WorkType::Sweep), server) => {
            let jobs = job::active_namesakes(id, server, out).await?;
            jobs.first().map(|it| it.id.to_string())
        }
        (SubjectKind::Work(WorkType::Build), Some(server)) => {
            let build = server.call(routes::BuildGet.at(id)).await?;
            let request = routes::BuildList.query("name", &build.name);
            let mut builds = fetch_all(server, request, u32::MAX).await?.into_iter();
            let active = builds.find(|it| it.namespace == build.namespace && !it.status.is_final());
            active.map(|it| it.id.to_string())
        }
        _ => None,
    })
}

/// The app whose main workload this is.
async fn as_app(workload: &Subject, server: &Server) -> Result<Option<Subject>, Failure> {
    let app: AppView = match server.call(routes::AppGet.at(&workload.name)).await {
        Err(e)
            if matches!(
                e.reason(),
                Some(Reason::NotFound | Reason::Conflict | Reason::Invalid)
            ) =>
        {
            return Ok(None);
        }
        app => app?,
    };
    let mut workloads = Vec::from_iter(app.workloads.into_iter().map(|it| it.name));
    workloads.sort_by_key(|it| *it != app.name);
    Ok(Some(Subject {
        kind: SubjectKind::App,
        id: None,
        workloads,
        ..workload.clone()
    }))
}

/// Adds the service or stage after the slash. Returns `None` if there is no such part.
fn with_part(mut subject: Subject, view: &Value) -> Option<Subject> {
    let Some((_, name)) = subject.name.split_once('/') else {
        return Some(subject);
    };
    if subject.is(WorkType::Stack) {
        let services = typed::<StackView>(view).ok()?.services;
        let service = services.into_iter().find(|it| it.name == name)?;
        subject.part = Some(SubjectPart::Service {
            name: service.name,
            workload: service.workload.name,
        });
    } else if subject.is(WorkType::Pipeline) {
        let stage = view["stages"]
            .as_array()?
            .iter()
            .find(|it| it["name"] == name)?;
        let job = stage["job"].as_str().map(str::to_owned);
        subject.part = Some(SubjectPart::Stage { job });
    }
    Some(subject)
}
