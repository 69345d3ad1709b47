//! Says why a workload fails, and shows the end of the failing instance's log.

use std::time::Duration;

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::{InstanceView, LogEvent, ReplicaState, WorkloadState, routes};
use prism_frontend::read_body;
use prism_types::{Health, InstanceId, RolloutPhase};

use super::context::ManagedWorkload;
use super::{cells, instance_url};
use crate::api::PageRequest;
use crate::ui::Action;
use crate::{PageContext, PageResult, format};

const LOG_LINES: u32 = 20;
/// A node that does not answer must not hold up the page.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Template)]
#[template(path = "workloads/failure.html")]
pub(crate) struct FailurePanel {
    title: String,
    cause: String,
    blocked: Option<String>,
    /// What runs now, if that is not the failed revision.
    aftermath: Option<String>,
    log: Option<LogEnd>,
    log_url: Option<String>,
    pub(crate) rollback: Option<Action>,
}

enum LogEnd {
    Lines(String),
    Empty,
    /// With the cause.
    Unreadable(String),
}

impl HtmlSafe for FailurePanel {}

impl FailurePanel {
    /// Returns `None` unless the last rollout has failed, or the instances have failed since.
    pub(crate) async fn fetch(cx: &PageContext, workload: &ManagedWorkload) -> Option<Self> {
        let view = &workload.view;
        let is_failing = matches!(view.status, WorkloadState::Degraded | WorkloadState::Failed);
        let (revision, cause, instance) = match &view.rollout.failure {
            Some(failure) => (failure.revision, failure.message.clone(), failure.instance),
            None if is_failing => {
                let instance = view.instances.iter().find(|it| has_failed(it));
                (
                    view.revision,
                    view.message.clone()?,
                    instance.map(|it| it.id),
                )
            }
            None => return None,
        };
        let aftermath = match view.rollout.phase {
            _ if revision == view.revision => None,
            RolloutPhase::RollingBack => Some("is rolling back"),
            RolloutPhase::Failed => Some("tried to roll back"),
            _ => Some("has rolled back"),
        };
        Some(Self {
            title: format!("Revision {revision} of {} failed", view.name),
            cause: format::capitalize(&cause),
            blocked: view.blocked_note_for(|it| it.revision == revision),
            aftermath: aftermath.map(|verb| format!("Prism {verb} to revision {}.", view.revision)),
            log: match instance {
                Some(instance) => Some(log_end(cx, workload, instance).await),
                None => None,
            },
            log_url: instance.map(|id| instance_url(cx, view, "logs", id)),
            rollback: None,
        })
    }
}

fn has_failed(instance: &InstanceView) -> bool {
    matches!(
        instance.status,
        ReplicaState::Restarting | ReplicaState::Failed
    ) || instance.health == Health::Unhealthy
}

async fn log_end(cx: &PageContext, workload: &ManagedWorkload, instance: InstanceId) -> LogEnd {
    let request = routes::WorkloadLogLines
        .at(workload.view.id.to_string())
        .query("instance", instance)
        .query("tail", LOG_LINES);
    let read = async { PageResult::Ok(read_body(request.open(cx).await?).await?) };
    let body = match tokio::time::timeout(LOG_TIMEOUT, Box::pin(read)).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) => return LogEnd::Unreadable(error.message),
        Err(_) => return LogEnd::Unreadable("its node did not answer in time".to_owned()),
    };
    let events = serde_json::Deserializer::from_slice(&body).into_iter::<LogEvent>();
    let lines = events
        .map_while(Result::ok)
        .filter_map(|event| match event.line {
            Some(line) => Some(
                line.text
                    .as_deref()
                    .map_or_else(|| "[binary output]".to_owned(), plain_line),
            ),
            None => event
                .notice
                .or(event.unavailable)
                .map(|it| format!("[prism: {it}]")),
        });
    match Vec::from_iter(lines).join("\n") {
        text if text.is_empty() => LogEnd::Empty,
        text => LogEnd::Lines(text),
    }
}

/// A line as a terminal leaves it: without colours, and without the text before a carriage return.
pub(super) fn plain_line(line: &str) -> String {
    let last = line.trim_end().rsplit('\r').next().unwrap_or_default();
    let mut parts = last.split("\x1b[");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.split_once(|c: char| ('@'..='~').contains(&c));
        text.push_str(rest.map_or("", |it| it.1));
    }
    text.retain(|c| c == '\t' || !c.is_control());
    cells::excerpt(&text)
}
