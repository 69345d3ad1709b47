//! Times the first page of lists, with common filters and with filters that match almost nothing.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use prism_api::{ApiRequest, routes};
use serde_json::{Value, json};

use super::cluster::LargeCluster;
use crate::stats::round;

/// Only the oldest job has the label `rare`.
const JOB_QUERIES: &[&str] = &[
    "",
    "order=asc",
    "limit=1000",
    "counts=true",
    "namespace=default",
    "state=FAILED",
    "state=RUNNING",
    "state=CANCELLED",
    "failures=true",
    "label=team=t2",
    "label=team=t2&counts=true",
    "label=team=t2&state=FAILED",
    "label=rare=yes",
    "name=report-0",
    "name=report-5",
    "owner=bootstrap",
    "search=report-5",
    "search=absent",
    "created_before=2020-01-01T00:00:00Z",
    "finished_after=2020-01-01T00:00:00Z",
    "sort=name",
    "sort=finished",
    "sort=tasks",
    "sort=failed",
];

const AGENT_QUERIES: &[&str] = &[
    "",
    "order=asc",
    "limit=1000",
    "namespace=default",
    "state=WAITING",
    "state=RUNNING",
    "state=FAILED",
    "reason=crash_loop",
    "label=team=t0",
    "owner=bootstrap",
    "parent=user-0000000",
    "search=user",
    "search=user-0000000",
    "search=absent",
];

const EVENT_QUERIES: &[&str] = &["", "order=desc", "kind=job.failed", "kind=node"];

fn requests() -> Vec<ApiRequest> {
    let mut all = vec![
        routes::SweepList.untyped(),
        routes::AgentTypeList.untyped(),
        routes::ApprovalList.untyped(),
        routes::SandboxList.untyped(),
        routes::WorkloadList.untyped(),
        routes::ScheduleList.untyped(),
        routes::NodeList.untyped(),
        routes::NamespaceList.untyped(),
        routes::ImageList.untyped(),
        routes::SecretList.untyped(),
        routes::VolumeList.untyped(),
        routes::TokenList.untyped(),
        routes::OrphanList.untyped(),
        routes::UsageList.untyped(),
        routes::OverviewGet.untyped(),
        routes::ClusterGet.untyped(),
    ];
    let jobs = JOB_QUERIES.iter().map(|it| (routes::JobList.untyped(), it));
    let agents = (AGENT_QUERIES.iter()).map(|it| (routes::AgentList.untyped(), it));
    let events = (EVENT_QUERIES.iter()).map(|it| (routes::EventList.untyped(), it));
    for (list, query) in jobs.chain(agents).chain(events) {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        all.push(pairs.fold(list, |list, (name, value)| list.query(name, value)));
    }
    all
}

/// Requests each list once, so that no cache has seen the same request.
pub async fn measure(cluster: &LargeCluster) -> Result<Value> {
    let client = cluster.leader_client().await?;
    client.request(routes::PeerList).await?;
    let (mut pages, mut errors) = (Vec::new(), Vec::new());
    for request in requests() {
        let (target, began) = (request.target(), Instant::now());
        let page = client.request(request).await;
        let ms = round(began.elapsed().as_secs_f64() * 1000.0);
        match page {
            Ok(page) => pages.push((ms, target, page)),
            Err(error) => errors.push(format!("{target}: {error}")),
        }
    }
    pages.sort_by(|left, right| right.0.total_cmp(&left.0));
    let (slowest_ms, slowest, _) = pages.first().context("no list was read")?;
    let details = pages.iter().map(|(ms, target, page)| {
        let items = page["items"].as_array().map(Vec::len);
        json!({"list": target, "ms": ms, "items": items, "more": page["next"].is_string()})
    });
    let figures = json!({
        "count": pages.len(),
        "slowest_ms": slowest_ms,
        "slowest": slowest,
        "median_ms": pages[pages.len() / 2].0,
        "pages": Vec::from_iter(details),
    });
    ensure!(
        errors.is_empty(),
        "{}; the others took {figures}",
        errors.join("; ")
    );
    Ok(figures)
}
