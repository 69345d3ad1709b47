//! Handler for `/overview`: current totals from the state, and time series from the leader.

use axum::body::Body;
use axum::http::Response;
use prism_api::{
    ClusterUse, OVERVIEW_WINDOWS, Overview, OverviewPoint, Percentiles, ResourceUse, Throughput,
    WorkCount, WorkType, WorkloadCounts, WorkloadState,
};
use prism_control::{
    ActivityInterval, DurationHistogram, ResourceLevel, ResourceSamples, TaskActivity,
};
use prism_state::{State, Visibility};
use prism_types::{Name, TimeMs, parse_duration};

use super::attention::Attention;
use super::overview_jobs;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::routes::agents::attention;
use crate::routes::{cluster, workloads};

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    if request.query.text("namespace").is_some() {
        // An unknown namespace must not look like an idle one.
        app.namespace(request).await?;
    }
    let window = parse_duration(request.query.text("window").unwrap_or(OVERVIEW_WINDOWS[0]))
        .map_err(|error| ApiError::invalid(format!("window: {error}")))?;
    let visibility = request.visibility();
    let intervals = app.control.activity(window, &visibility);
    let now = app.control.now();
    let mut total = TaskActivity::default();
    for interval in &intervals {
        total.merge(&interval.tasks);
    }
    let since = TimeMs(now.0.saturating_sub(window.0));
    let failing = overview_jobs::failing(app, request, since).await;
    let read = |state: &State| {
        let sandboxes = state.sandboxes().filter(|sandbox| {
            !sandbox.state.is_final() && visibility.searches(&sandbox.spec.namespace)
        });
        let found = Attention::collect(app, state, request, now);
        Overview {
            now,
            window_ms: window.0,
            nodes: cluster::count(state),
            resources: mean_use(&app.control.sample_resources(state)),
            active: overview_jobs::active(state, request),
            failing,
            workloads: count_workloads(state, &visibility),
            sandboxes: sandboxes.count() as u64,
            work: Some(
                WorkType::ALL
                    .iter()
                    .map(|kind| count_work(state, *kind, &visibility))
                    .collect(),
            ),
            agents: Some(attention::count(app, state, |namespace| {
                visibility.searches(namespace)
            })),
            needs_attention: Some(found.items),
            attention_totals: Some(found.totals),
            agents_needing_attention: found.agents,
            throughput: throughput(&total),
            series: intervals.iter().map(point).collect(),
        }
    };
    let overview = app.control.read(read).await;
    response::json(&overview)
}

fn count_work(state: &State, kind: WorkType, visibility: &Visibility) -> WorkCount {
    let is_visible = |namespace: &Name| visibility.searches(namespace);
    let (total, active) = match kind {
        WorkType::Job | WorkType::Sweep => {
            let is_sweep = Some(kind == WorkType::Sweep);
            let (total, active) = overview_jobs::count(state, visibility.clone(), is_sweep);
            (total as usize, Some(active))
        }
        WorkType::Sandbox => count_active(
            state
                .sandboxes()
                .filter(|it| is_visible(&it.spec.namespace))
                .map(|it| !it.state.is_final()),
        ),
        WorkType::Build => count_active(
            state
                .builds()
                .filter(|it| is_visible(&it.namespace))
                .map(|it| it.finished.is_none()),
        ),
        WorkType::Pipeline => count_active(
            state
                .pipeline_runs()
                .filter(|it| is_visible(&it.namespace))
                .map(|it| it.is_active()),
        ),
        WorkType::Schedule => {
            let all = state.schedules();
            (all.filter(|it| is_visible(&it.namespace)).count(), None)
        }
        WorkType::Workload => {
            let all = state.workloads();
            (all.filter(|it| is_visible(&it.namespace)).count(), None)
        }
        WorkType::Stack => {
            let all = state.stacks();
            (all.filter(|it| is_visible(&it.namespace)).count(), None)
        }
        WorkType::Agent => {
            let visible = state
                .agents()
                .attention()
                .filter(|it| is_visible(it.namespace));
            (visible.map(|it| it.total).sum(), None)
        }
    };
    WorkCount {
        kind: kind.to_string(),
        total: total as u64,
        active,
    }
}

/// Returns the number of flags, and of those that are set.
fn count_active(flags: impl Iterator<Item = bool>) -> (usize, Option<u64>) {
    let (total, active) = flags.fold((0, 0), |(total, active), flag| {
        (total + 1, active + u64::from(flag))
    });
    (total, Some(active))
}

fn count_workloads(state: &State, visibility: &Visibility) -> WorkloadCounts {
    let mut counts = WorkloadCounts {
        total: 0,
        degraded: 0,
        failed: 0,
    };
    for workload in state
        .workloads()
        .filter(|workload| visibility.searches(&workload.namespace))
    {
        let status = workloads::state_of(state, workload);
        counts.total += 1;
        counts.degraded += u64::from(status == WorkloadState::Degraded);
        counts.failed += u64::from(status == WorkloadState::Failed);
    }
    counts
}

fn point(interval: &ActivityInterval) -> OverviewPoint {
    let samples = interval.resources.count;
    let level = |sum: u64| (samples > 0).then(|| mean(sum as f64, samples));
    OverviewPoint {
        at: interval.start,
        length_ms: interval.length.0,
        resources: (samples > 0).then(|| mean_use(&interval.resources)),
        running: level(interval.tasks.running),
        waiting: level(interval.tasks.waiting),
        throughput: throughput(&interval.tasks),
    }
}

/// Rounded to thousandths, the smallest unit of CPUs and GPUs.
fn mean(sum: f64, samples: u32) -> f64 {
    (sum / f64::from(samples) * 1000.0).round() / 1000.0
}

fn mean_use(samples: &ResourceSamples) -> ClusterUse {
    let view = |sum: ResourceLevel| ResourceUse {
        capacity: mean(sum.capacity, samples.count),
        allocated: mean(sum.allocated, samples.count),
        used: sum.used.map(|used| mean(used, samples.count)),
    };
    ClusterUse {
        cpu: view(samples.cpu),
        memory: view(samples.memory),
        gpu: view(samples.gpu),
    }
}

fn throughput(tasks: &TaskActivity) -> Throughput {
    Throughput {
        completed: tasks.completed,
        failed: tasks.failed,
        run_time: percentiles(&tasks.run_time),
        queue_time: percentiles(&tasks.queue_time),
    }
}

fn percentiles(histogram: &DurationHistogram) -> Option<Percentiles> {
    Some(Percentiles {
        p50_ms: histogram.percentile(50)?.0,
        p99_ms: histogram.percentile(99)?.0,
    })
}
