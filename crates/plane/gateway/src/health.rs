//! Handlers for `/health` and `/metrics`.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, Response, StatusCode};
use prism_api::HealthView;
use prism_control::LeaderState;
use prism_types::{InstanceState, NodeState, TaskState};

use crate::answer;
use crate::api_error::ApiResult;
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::config::{DiskGauge, DiskRoom};
use crate::gossip_metrics;
use crate::leader_router::LeaderRouter;
use crate::metrics::{MetricsText, label};

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    if let Some(DiskRoom::Full(why)) = app.config.disk.as_ref().map(DiskGauge::read) {
        return full(app, request, why);
    }
    let status = app.control.store().status();
    let (initialised, nodes) = app
        .control
        .read(|s| {
            let healthy = s.nodes().filter(|n| n.record().state == NodeState::Healthy);
            (s.cluster().is_some(), healthy.count())
        })
        .await;
    let mut reasons = Vec::new();
    if !status.leader {
        reasons.push("this server is not the store's leader; changes are rejected".to_owned());
    }
    if !initialised {
        reasons.push("the cluster has not been initialised yet".to_owned());
    }
    let ready = reasons.is_empty();
    if let Some(store) = &app.config.store {
        reasons.extend(store.read().warnings);
    }
    if nodes == 0 {
        reasons.push("no healthy node: work is accepted but stays queued".to_owned());
    }
    let mut response = answer::json(&HealthView {
        live: true,
        ready,
        reasons,
        version: app.config.version.clone(),
    })?;
    if !ready && !request.query.flag("always") {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response)
}

/// Of a server that does not lead: it is ready when it knows who does.
pub(crate) fn following(
    router: &LeaderRouter,
    request: &Request<Body>,
) -> ApiResult<Response<Body>> {
    let ready = matches!(router.deps.seats.now(), LeaderState::There(_));
    let reason = if ready {
        "another server is the leader; requests are forwarded to it".to_owned()
    } else {
        router.nobody().rejection.message
    };
    let mut reasons = vec![reason];
    if let Some(store) = &router.common.config.store {
        reasons.extend(store.read().warnings);
    }
    let mut response = answer::json(&HealthView {
        live: true,
        ready,
        reasons,
        version: router.common.config.version.clone(),
    })?;
    let always = request.uri().query().is_some_and(|q| q.contains("always"));
    if !ready && !always {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response)
}

/// The state is locked until there is room, so nothing of it is asked.
fn full(app: &App, request: &ApiRequest, why: String) -> ApiResult<Response<Body>> {
    let mut response = answer::json(&HealthView {
        live: true,
        ready: false,
        reasons: vec![why],
        version: app.config.version.clone(),
    })?;
    if !request.query.flag("always") {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response)
}

pub(crate) async fn metrics(app: &Arc<App>) -> ApiResult<Response<Body>> {
    let mut text = MetricsText::default();
    let version = label(&app.config.version);
    text.head("prism_build_info", "gauge", "Version of this server.");
    text.sample("prism_build_info", &format!("version=\"{version}\""), 1);
    app.metrics.write(&mut text);
    let members = app.config.authority.as_ref().map(|a| a.refused());
    app.metrics
        .write_refused(&members.unwrap_or_default(), &mut text);
    work(app, &mut text).await;
    nodes(app, &mut text).await;
    store(app, &mut text);
    gossip_metrics::write(app, &mut text).await;
    control(app, &mut text);
    process(&mut text).await;
    Ok(answer::of(
        "text/plain; version=0.0.4; charset=utf-8",
        text.into_string(),
    ))
}

async fn work(app: &Arc<App>, text: &mut MetricsText) {
    let (tasks, jobs, sandboxes) = app
        .control
        .read(|s| {
            let mut tasks = [0u64; TaskState::ALL.len()];
            let mut jobs = std::collections::BTreeMap::new();
            for job in s.jobs() {
                *jobs.entry(job.record().state).or_insert(0u64) += 1;
                for (sum, state) in tasks.iter_mut().zip(TaskState::ALL) {
                    *sum += u64::from(job.counts().of(*state));
                }
            }
            let mut sandboxes = std::collections::BTreeMap::new();
            for sandbox in s.sandboxes() {
                *sandboxes.entry(sandbox.state).or_insert(0u64) += 1;
            }
            (tasks, jobs, sandboxes)
        })
        .await;
    text.head("prism_tasks", "gauge", "Tasks by state.");
    for (count, state) in tasks.iter().zip(TaskState::ALL) {
        text.sample("prism_tasks", &format!("state=\"{state}\""), count);
    }
    text.head("prism_jobs", "gauge", "Jobs and sweeps by state.");
    for state in prism_types::JobState::ALL {
        let count = jobs.get(state).copied().unwrap_or(0);
        text.sample("prism_jobs", &format!("state=\"{state}\""), count);
    }
    text.head("prism_sandboxes", "gauge", "Sandboxes by state.");
    for state in InstanceState::ALL {
        let count = sandboxes.get(state).copied().unwrap_or(0);
        text.sample("prism_sandboxes", &format!("state=\"{state}\""), count);
    }
}

async fn nodes(app: &Arc<App>, text: &mut MetricsText) {
    let known: Vec<_> = app
        .control
        .read(|s| {
            s.nodes()
                .map(|n| (n.record().id, n.record().name.clone(), n.record().state))
                .collect()
        })
        .await;
    text.head("prism_nodes", "gauge", "Nodes by state.");
    for state in NodeState::ALL {
        let count = known.iter().filter(|(_, _, s)| s == state).count();
        text.sample("prism_nodes", &format!("state=\"{state}\""), count);
    }
    let live: Vec<_> = known
        .iter()
        .filter_map(|(id, name, _)| Some((name, app.control.readings(*id)?.readings)))
        .collect();
    let mut gauge =
        |name: &str, help: &str, value: &dyn Fn(&prism_protocol::Readings) -> Option<f64>| {
            text.head(name, "gauge", help);
            for (node, readings) in &live {
                if let Some(value) = value(readings) {
                    text.sample(name, &format!("node=\"{node}\""), value);
                }
            }
        };
    gauge(
        "prism_node_cpu_busy",
        "Utilisation across all CPUs.",
        &|r| r.cpu,
    );
    gauge("prism_node_load1", "Load average over one minute.", &|r| {
        r.load.map(|l| l[0])
    });
    gauge("prism_node_memory_used_bytes", "Memory in use.", &|r| {
        r.memory_used.map(lossy)
    });
    gauge("prism_node_memory_total_bytes", "Physical memory.", &|r| {
        r.memory_total.map(lossy)
    });
    gauge("prism_node_disk_used_bytes", "Disk in use.", &|r| {
        r.disk_used.map(lossy)
    });
    gauge("prism_node_disk_total_bytes", "Size of the disk.", &|r| {
        r.disk_total.map(lossy)
    });
    gauge("prism_node_tasks_running", "Running tasks.", &|r| {
        Some(r.running.into())
    });
    gauge(
        "prism_node_pressure",
        "Whether the node refuses work because of memory or disk pressure.",
        &|r| Some(f64::from(u8::from(r.pressure))),
    );
}

/// Bytes as Prometheus has them: a floating-point number.
#[expect(
    clippy::cast_precision_loss,
    reason = "Prometheus samples are f64; sizes below 8 PiB are exact"
)]
fn lossy(n: u64) -> f64 {
    n as f64
}

fn store(app: &Arc<App>, text: &mut MetricsText) {
    let status = app.control.store().status();
    text.single(
        "prism_store_revision",
        "gauge",
        "Store revision; increases by one with each commit.",
        status.revision.0,
    );
    text.single(
        "prism_store_keys",
        "gauge",
        "Keys in the store.",
        status.keys,
    );
    text.single(
        "prism_store_fence",
        "gauge",
        "Fencing token of the latest leader.",
        status.fence.0,
    );
    text.single(
        "prism_store_leader",
        "gauge",
        "Whether this server is the leader.",
        u8::from(status.leader),
    );
}

fn control(app: &App, text: &mut MetricsText) {
    let n = app.control.numbers();
    for (name, help, value) in [
        (
            "prism_control_commits_total",
            "Commits by this leader; each is one write to disk.",
            n.rounds,
        ),
        (
            "prism_control_commands_total",
            "Commands applied.",
            n.commands,
        ),
        (
            "prism_control_rejected_total",
            "Commands rejected.",
            n.rejected,
        ),
        (
            "prism_control_bytes_total",
            "Bytes of keys and values committed.",
            n.bytes,
        ),
        (
            "prism_control_commit_microseconds_total",
            "Time spent waiting for commits.",
            n.commit_us,
        ),
    ] {
        text.single(name, "counter", help, value);
    }
}

async fn process(text: &mut MetricsText) {
    if let Ok(status) = tokio::fs::read_to_string("/proc/self/status").await {
        let field = |name: &str| {
            let line = status.lines().find_map(|l| l.strip_prefix(name))?;
            line.split_whitespace().next()?.parse::<u64>().ok()
        };
        if let Some(kib) = field("VmRSS:") {
            let name = "process_resident_memory_bytes";
            text.single(name, "gauge", "Memory of this process.", kib * 1024);
        }
        if let Some(threads) = field("Threads:") {
            text.single(
                "process_threads",
                "gauge",
                "Threads of this process.",
                threads,
            );
        }
    }
    if let Ok(mut entries) = tokio::fs::read_dir("/proc/self/fd").await {
        let mut open = 0u64;
        while let Ok(Some(_)) = entries.next_entry().await {
            open += 1;
        }
        text.single(
            "process_open_fds",
            "gauge",
            "Open file descriptors of this process.",
            open,
        );
    }
}
