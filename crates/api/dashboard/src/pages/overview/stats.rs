//! The headline counts on the dashboard's overview page. Each links to the list of the items that it counts.

use prism_api::{NodeCounts, Overview, WorkType, WorkloadCounts};

use crate::ui::Tone;
use crate::{PageContext, format};

pub(super) struct Stat {
    pub(super) label: String,
    pub(super) value: String,
    pub(super) note: String,
    pub(super) href: Option<String>,
    pub(super) tone: Option<Tone>,
}

fn stat(label: &str, count: u64, note: String, href: String) -> Stat {
    Stat {
        label: label.to_owned(),
        value: format::count(count),
        note,
        href: Some(href),
        tone: None,
    }
}

pub(super) fn headline(cx: &PageContext, overview: &Overview, window: &str) -> Vec<Stat> {
    let failed = overview.failing.tasks.failed;
    let period = match overview.partial_since() {
        Some(start) => format!("since {}", cx.ago(start)),
        None => format!("last {window}"),
    };
    let waiting = format!("{} waiting", format::count(overview.waiting_tasks()));
    let failures_url = cx.url_with("/ui/jobs", &[("failures", "true")]);
    vec![
        nodes(cx, &overview.nodes),
        stat(
            "Running tasks",
            overview.active.tasks.running,
            waiting,
            cx.url_with("/ui/jobs", &[("state", "RUNNING")]),
        ),
        stat(
            "Completed tasks",
            overview.throughput.completed,
            period,
            cx.url("/ui/jobs"),
        ),
        Stat {
            tone: (failed > 0).then_some(Tone::Bad),
            ..stat(
                "Failed tasks",
                failed,
                format!("in jobs of the last {window}"),
                failures_url,
            )
        },
        workloads(cx, &overview.workloads),
        stat(
            "Sandboxes",
            overview.sandboxes,
            "active".to_owned(),
            cx.url("/ui/sandboxes"),
        ),
    ]
}

/// One count for each kind of work that exists and is not in the headline.
pub(super) fn other_work(cx: &PageContext, overview: &Overview) -> Vec<Stat> {
    overview
        .other_work(&[WorkType::Job, WorkType::Workload, WorkType::Sandbox])
        .into_iter()
        .map(|(kind, count)| {
            let note = match count.active {
                Some(active) => format!("{} active", format::count(active)),
                None => "in total".to_owned(),
            };
            let url = cx.url(&format!("/ui/{}", kind.plural()));
            stat(&format::capitalize(kind.plural()), count.total, note, url)
        })
        .collect()
}

fn nodes(cx: &PageContext, nodes: &NodeCounts) -> Stat {
    let (label, count, state, tone) = if nodes.offline > 0 {
        ("Offline nodes", nodes.offline, "OFFLINE", Some(Tone::Bad))
    } else if nodes.suspect > 0 {
        (
            "Suspect nodes",
            nodes.suspect,
            "SUSPECT",
            Some(Tone::Warning),
        )
    } else {
        ("Healthy nodes", nodes.healthy, "", None)
    };
    let total = format::count(u64::from(nodes.total));
    let note = match nodes.cordoned {
        0 => format!("of {total}"),
        cordoned => format!("of {total}, {cordoned} cordoned"),
    };
    Stat {
        tone,
        ..stat(
            label,
            u64::from(count),
            note,
            cx.url_with("/ui/nodes", &[("state", state)]),
        )
    }
}

fn workloads(cx: &PageContext, workloads: &WorkloadCounts) -> Stat {
    let (label, count, state, tone) = match (workloads.failed, workloads.degraded) {
        (0, 0) => {
            return stat(
                "Workloads",
                workloads.total,
                "none failing".to_owned(),
                cx.url("/ui/workloads"),
            );
        }
        (0, degraded) => ("Degraded workloads", degraded, "DEGRADED", Tone::Warning),
        (failed, 0) => ("Failed workloads", failed, "FAILED", Tone::Bad),
        (failed, degraded) => (
            "Failing workloads",
            failed + degraded,
            "FAILED,DEGRADED",
            Tone::Bad,
        ),
    };
    let note = format!("of {}", format::count(workloads.total));
    Stat {
        tone: Some(tone),
        ..stat(
            label,
            count,
            note,
            cx.url_with("/ui/workloads", &[("state", state)]),
        )
    }
}
