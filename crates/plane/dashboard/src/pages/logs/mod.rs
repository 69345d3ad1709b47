//! The log viewer for tasks, workload instances and agents, with its event stream and download.

use askama::Template;
use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use prism_api::{ApiRequest, routes};
use serde_json::json;

use crate::api::{PageRequest, attachment};
use crate::ui::Tabs;
use crate::{PageContext, PageError, PageResult};

/// How much earlier output the viewer loads when it connects.
const TAIL_BYTES: u32 = 256 << 10;

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/logs/events", get(events))
        .route("/ui/logs/download", get(download))
}

/// The program whose output is shown.
#[derive(Debug)]
pub(crate) enum LogSource<'a> {
    /// Without `attempt`, the viewer starts at the latest attempt and follows retries.
    Task {
        job: &'a str,
        index: u32,
        attempt: Option<u32>,
    },
    Instance {
        workload: &'a str,
        instance: &'a str,
    },
    /// All runs of an agent on one node.
    Agent { agent: &'a str, node: &'a str },
}

#[derive(Template)]
#[template(path = "logs/viewer.html")]
struct LogViewer {
    id: String,
    streams: Tabs,
    events_url: String,
    download_url: String,
    style_url: String,
    script_url: String,
}

/// Renders the viewer. The page's `stream` parameter overrides `stderr_first`.
pub(crate) fn viewer(
    cx: &PageContext,
    source: &LogSource<'_>,
    stderr_first: bool,
) -> Result<String, PageError> {
    let is_stderr = cx
        .query("stream")
        .map_or(stderr_first, |name| name == "stderr");
    let stream = ("stream", if is_stderr { "stderr" } else { "stdout" });
    let url = |path: &str| match *source {
        LogSource::Task {
            job,
            index,
            attempt,
        } => {
            let (task, attempt) = (
                index.to_string(),
                attempt.map(|n| n.to_string()).unwrap_or_default(),
            );
            cx.url_with(
                path,
                &[
                    ("job", job),
                    ("task", task.as_str()),
                    ("attempt", attempt.as_str()),
                    stream,
                ],
            )
        }
        LogSource::Agent { agent, node } => {
            cx.url_with(path, &[("agent", agent), ("node", node), stream])
        }
        LogSource::Instance { workload, instance } => cx.url_with(
            path,
            &[("workload", workload), ("instance", instance), stream],
        ),
    };
    let viewer = LogViewer {
        id: match source {
            LogSource::Task { job, index, .. } => format!("log-{job}-{index}"),
            LogSource::Agent { agent, node } => format!("log-{agent}-{node}"),
            LogSource::Instance { instance, .. } => format!("log-{instance}"),
        },
        streams: Tabs::new("Output stream")
            .tab("stdout", cx.here(&[("stream", "stdout")]), !is_stderr)
            .tab("stderr", cx.here(&[("stream", "stderr")]), is_stderr),
        events_url: url("/ui/logs/events"),
        download_url: url("/ui/logs/download"),
        style_url: cx.asset("css/logs.css"),
        script_url: cx.asset("js/logs.js"),
    };
    Ok(viewer.render()?)
}

fn output(cx: &PageContext) -> Result<ApiRequest<()>, PageError> {
    match (cx.query("job"), cx.query("workload"), cx.query("agent")) {
        (Some(job), None, None) => Ok(routes::JobLogs
            .at(job)
            .forward(cx, &["task", "attempt", "stream"])),
        (None, Some(workload), None) => Ok(routes::WorkloadLogs
            .at(workload)
            .forward(cx, &["instance", "stream"])),
        (None, None, Some(agent)) => {
            Ok(routes::AgentLogs.at(agent).forward(cx, &["node", "stream"]))
        }
        _ => Err(PageError::invalid(
            "the address must name one job, workload or agent",
        )),
    }
}

async fn events(cx: PageContext) -> PageResult {
    let request = output(&cx)?
        .query("follow", true)
        .query("tail_bytes", TAIL_BYTES)
        .forward(&cx, &["last_event_id"]);
    // An `EventSource` cannot read a status or an error body, so both become events.
    let (name, data) = match request.events(&cx).await {
        Ok(response) if response.status() == StatusCode::NO_CONTENT => ("end", json!({})),
        Ok(response) => return Ok(response),
        Err(error) => {
            let retryable = error.api.as_ref().is_none_or(|body| body.retryable);
            (
                if retryable { "broken" } else { "refused" },
                json!({"message": error.message}),
            )
        }
    };
    let event = format!("event: {name}\ndata: {data}\n\n");
    Ok(([(CONTENT_TYPE, "text/event-stream")], event).into_response())
}

async fn download(cx: PageContext) -> PageResult {
    let parts: Vec<&str> = ["job", "task", "attempt", "instance", "agent", "stream"]
        .into_iter()
        .filter_map(|name| cx.query(name))
        .collect();
    let name = format!("{}.log", parts.join("-"));
    let request = output(&cx)?.query("format", "raw").untyped();
    Ok(attachment(&name, cx.open_log(request).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chosen_stream_overrides_the_default() {
        let source = LogSource::Task {
            job: "train",
            index: 3,
            attempt: None,
        };
        for (page, stream) in [
            ("/ui/jobs", "stream=stderr"),
            ("/ui/jobs?stream=stdout", "stream=stdout"),
        ] {
            let html = viewer(&PageContext::for_test(page), &source, true).unwrap();
            let url = html
                .split('"')
                .find(|part| part.starts_with("/prism/ui/logs/events?"))
                .unwrap();
            assert!(url.contains(stream) && url.contains("task=3"), "{url}");
        }
    }
}
