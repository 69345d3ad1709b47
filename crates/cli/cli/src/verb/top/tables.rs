//! The sections of `prismctl top`.

use prism_api::{
    ClusterUse, EventView, Overview, OverviewJobs, OverviewPoint, Percentiles, ResourceUse,
    WorkType,
};
use prism_types::{Millis, TimeMs};

use super::sparkline::sparkline;
use crate::output::{self, Column, Table, human};

const TREND_WIDTH: usize = 20;

pub(super) fn summary(overview: &Overview, window: &str) -> Table {
    let (nodes, workloads) = (&overview.nodes, &overview.workloads);
    let period = match overview.partial_since() {
        Some(start) => format!("since {}, when the leader started", human::timestamp(start)),
        None => format!("{window} until {}", human::timestamp(overview.now)),
    };
    let nodes = format!(
        "{} healthy, {} suspect, {} offline, {} cordoned",
        nodes.healthy, nodes.suspect, nodes.offline, nodes.cordoned
    );
    let jobs = format!(
        "{} active, {} with failed tasks",
        human::count(overview.active.total),
        human::count(overview.failing.total)
    );
    let workloads = format!(
        "{} ({} degraded, {} failed)",
        workloads.total, workloads.degraded, workloads.failed
    );
    let mut table = Table::fields();
    for (name, value) in [
        ("period", period),
        ("nodes", nodes),
        ("jobs", jobs),
        ("workloads", workloads),
        ("sandboxes", human::count(overview.sandboxes)),
    ] {
        table.row([name, value.as_str()]);
    }
    let shown = [
        WorkType::Job,
        WorkType::Workload,
        WorkType::Sandbox,
        WorkType::Agent,
    ];
    crate::verb::info::add_other_work(&mut table, overview, &shown);
    crate::verb::info::agents(&mut table, overview.agents.as_ref());
    table
}

pub(super) fn attention(overview: &Overview) -> Table {
    let mut table = Table::new([
        ("NEEDS ATTENTION", Column::Cut),
        ("STATE", Column::Whole),
        ("KIND", Column::Whole),
        ("NAMESPACE", Column::Extra),
        ("MESSAGE", Column::Cut),
    ]);
    for item in overview.attention() {
        table.row([
            item.name.as_str(),
            item.state.as_str(),
            item.kind.as_str(),
            item.namespace.as_ref().map_or("", |name| name.as_str()),
            item.message.as_str(),
        ]);
    }
    table
}

pub(super) fn trends(overview: &Overview) -> Table {
    let mut table = Table::new([
        ("METRIC", Column::Whole),
        ("VALUE", Column::Whole),
        ("TREND", Column::Extra),
    ]);
    table.row(resource_row(overview, "cpu", |all| &all.cpu, human::number));
    table.row(resource_row(
        overview,
        "memory",
        |all| &all.memory,
        |bytes| human::size(bytes as u64),
    ));
    if overview.resources.gpu.capacity > 0.0 {
        table.row(resource_row(overview, "gpu", |all| &all.gpu, human::number));
    }
    let total = &overview.throughput;
    let mut row = |name: &str, value: String, read: fn(&OverviewPoint) -> Option<f64>| {
        table.row([name.to_owned(), value, trend(overview, 0.0, read)]);
    };
    let tasks = |count: u64| human::plural(count, "task");
    row("running", tasks(overview.active.tasks.running), |p| {
        p.running
    });
    row("waiting", tasks(overview.waiting_tasks()), |p| p.waiting);
    row("completed", tasks(total.completed), |p| {
        Some(p.per_minute(p.throughput.completed))
    });
    row("failed", tasks(total.failed), |p| {
        Some(p.per_minute(p.throughput.failed))
    });
    row("queue time", latency(total.queue_time.as_ref()), |p| {
        Some(p.throughput.queue_time.as_ref()?.p99_ms as f64)
    });
    row("run time", latency(total.run_time.as_ref()), |p| {
        Some(p.throughput.run_time.as_ref()?.p99_ms as f64)
    });
    table
}

fn resource_row(
    overview: &Overview,
    name: &str,
    select: fn(&ClusterUse) -> &ResourceUse,
    format: fn(f64) -> String,
) -> [String; 3] {
    let now = select(&overview.resources);
    let used = now
        .used
        .map(|used| format!(", {} used", format(used)))
        .unwrap_or_default();
    [
        name.to_owned(),
        format!(
            "{} of {} allocated{used}",
            format(now.allocated),
            format(now.capacity)
        ),
        trend(overview, now.capacity, |p| {
            Some(select(p.resources.as_ref()?).allocated)
        }),
    ]
}

fn trend(
    overview: &Overview,
    ceiling: f64,
    read: impl Fn(&OverviewPoint) -> Option<f64>,
) -> String {
    let values: Vec<f64> = overview
        .series
        .iter()
        .map(|point| read(point).unwrap_or(0.0))
        .collect();
    sparkline(&values, ceiling, TREND_WIDTH, output::utf8())
}

fn latency(percentiles: Option<&Percentiles>) -> String {
    match percentiles {
        Some(time) => format!("p50 {}, p99 {}", Millis(time.p50_ms), Millis(time.p99_ms)),
        None => "-".to_owned(),
    }
}

pub(super) fn jobs(heading: &str, jobs: &OverviewJobs) -> Table {
    let mut table = Table::new([
        (heading, Column::Cut),
        ("STATE", Column::Whole),
        ("TASKS", Column::Right),
        ("COMPLETED", Column::Right),
        ("FAILED", Column::Right),
        ("NAMESPACE", Column::Extra),
        ("ID", Column::Extra),
    ]);
    for job in &jobs.newest {
        table.row([
            job.name.to_string(),
            job.status.to_string(),
            human::count(job.counts.total),
            human::count(job.counts.completed),
            human::count(job.counts.failed),
            job.namespace.to_string(),
            job.id.to_string(),
        ]);
    }
    table
}

pub(super) fn events(events: &[EventView], now: TimeMs) -> Table {
    let mut table = Table::new([
        ("AGE", Column::Right),
        ("EVENT", Column::Whole),
        ("MESSAGE", Column::Cut),
    ]);
    for event in events {
        table.row([
            &human::age(event.at, now),
            &event.kind,
            &crate::verb::events::describe(event),
        ]);
    }
    table
}
