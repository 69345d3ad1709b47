//! The overview page: headline numbers, charts, current jobs and recent events.

mod attention;
mod charts;
mod stats;

use askama::Template;
use axum::Router;
use axum::routing::get;
use prism_api::{
    EventPage, OVERVIEW_WINDOWS, Overview, OverviewJob, OverviewJobs, overview_event_kinds, routes,
};

use crate::api::PageRequest;
use crate::ui::{Cell, Column, Layout, Table, Tabs, Tone, first_allowed_page, is_reachable};
use crate::{PageContext, PageResult, format};

const RECENT_EVENTS: u32 = 10;

pub(crate) fn routes() -> Router {
    Router::new().route("/", get(show))
}

#[derive(Template)]
#[template(path = "overview/show.html")]
struct OverviewPage {
    stats: Vec<stats::Stat>,
    attention: Option<attention::AttentionSection>,
    windows: Tabs,
    /// Rendered and escaped HTML.
    charts: Vec<String>,
    partial_since: Option<String>,
    has_namespace: bool,
    job_sections: Vec<JobSection>,
    events: Option<Table>,
    events_url: String,
}

struct JobSection {
    title: &'static str,
    summary: String,
    table: Table,
}

async fn show(cx: PageContext) -> PageResult {
    if let Some(path) = first_allowed_page(&cx).filter(|path| *path != "/") {
        return cx.redirect(&cx.url(path));
    }
    let overview: Overview = routes::OverviewGet
        .forward(&cx, &["window", attention::LIMIT_PARAM])
        .call(&cx)
        .await?;
    let events: Option<EventPage> = routes::EventList
        .query("kind", overview_event_kinds())
        .query("order", "desc")
        .query("limit", RECENT_EVENTS)
        .optional(&cx)
        .await?;
    Layout::new("Overview")
        .live("jobs nodes workloads schedules sandboxes agents events")
        .asset("js/chart.js")
        .render(&cx, &page(&cx, &overview, events))
}

fn page(cx: &PageContext, overview: &Overview, events: Option<EventPage>) -> OverviewPage {
    let selected = cx.query("window").unwrap_or(OVERVIEW_WINDOWS[0]);
    let windows = OVERVIEW_WINDOWS
        .iter()
        .fold(Tabs::new("Period"), |tabs, &window| {
            tabs.tab(window, cx.here(&[("window", window)]), window == selected)
        });
    let sections = [
        ("Jobs with failures", &overview.failing),
        ("Active jobs", &overview.active),
    ];
    let mut stats = stats::headline(cx, overview, selected);
    stats.extend(stats::other_work(cx, overview));
    stats.extend(attention::stats(cx, overview));
    for stat in &mut stats {
        stat.href.take_if(|href| !is_reachable(cx, href));
    }
    OverviewPage {
        stats,
        attention: attention::section(cx, overview),
        windows,
        charts: charts::render(overview, cx.time_zone()),
        partial_since: overview.partial_since().map(|start| cx.time(start)),
        has_namespace: cx.namespace().is_some(),
        job_sections: sections
            .into_iter()
            .filter(|(_, jobs)| !jobs.newest.is_empty())
            .map(|(title, jobs)| job_section(cx, title, jobs))
            .collect(),
        events: events.map(|events| super::events::table(cx, &events.items)),
        events_url: cx.url("/ui/events"),
    }
}

fn job_section(cx: &PageContext, title: &'static str, jobs: &OverviewJobs) -> JobSection {
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Completed").secondary(),
        Column::number("Failed"),
    ];
    let mut table = Table::new(cx, title, columns);
    for job in &jobs.newest {
        table.row(job.id, job_row(cx, job));
    }
    let shown = jobs.newest.len() as u64;
    let summary = if shown < jobs.total {
        format!("Newest {shown} of {}", format::count(jobs.total))
    } else {
        String::new()
    };
    JobSection {
        title,
        summary,
        table,
    }
}

fn job_row(cx: &PageContext, job: &OverviewJob) -> Vec<Cell> {
    let (id, counts) = (job.id, &job.counts);
    let area = if job.sweep { "sweeps" } else { "jobs" };
    let parts = [
        (Tone::Good, counts.completed),
        (Tone::Bad, counts.failed),
        (Tone::Active, counts.running),
    ];
    let progress = format!(
        "{} / {}",
        format::count(counts.completed),
        format::count(counts.total)
    );
    let failed = match counts.failed {
        0 => Cell::empty(),
        count => Cell::count(count)
            .tone(Tone::Bad)
            .href(cx.url_with(&format!("/ui/jobs/{id}"), &[("state", "FAILED")])),
    };
    vec![
        Cell::link(&job.name, cx.url(&format!("/ui/{area}/{id}"))),
        Cell::state(job.status),
        Cell::progress(&parts, counts.total, progress),
        failed,
    ]
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    fn html(overview: &Overview) -> String {
        page(&PageContext::for_test("/"), overview, None).to_string()
    }

    #[test]
    fn every_kind_of_work_links_to_its_list() {
        for kind in prism_api::WorkType::ALL {
            let count = prism_api::WorkCount {
                kind: kind.to_string(),
                total: 2,
                active: None,
            };
            let html = html(&Overview {
                work: Some(vec![count]),
                agents: None,
                agents_needing_attention: Vec::new(),
                ..Overview::sample()
            });
            let stats = html.split("<section").next().unwrap();
            assert!(
                stats.contains(&format!("/prism/ui/{}", kind.plural())),
                "{kind}"
            );
        }
    }

    #[test]
    fn agents_that_need_attention_are_counted_and_linked() {
        let html = html(&Overview {
            needs_attention: None,
            ..Overview::sample()
        });
        for part in [
            "Blocked saves",
            "Approvals",
            "/ui/agents?state=PARKED",
            "/ui/agents/text",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }

    #[test]
    fn a_workload_that_needs_attention_is_linked() {
        let item = prism_api::AttentionItem {
            kind: "workload".to_owned(),
            name: "db".to_owned(),
            ..prism_api::AttentionItem::sample()
        };
        let html = html(&Overview {
            needs_attention: Some(vec![item]),
            ..Overview::sample()
        });
        assert!(html.contains("/ui/workloads/db"), "{html}");
    }

    #[test]
    fn an_incomplete_list_gives_the_total_and_offers_more() {
        let total = prism_api::AttentionTotal {
            kind: "workload".to_owned(),
            total: 40,
        };
        let html = html(&Overview {
            attention_totals: Some(vec![total]),
            ..Overview::sample()
        });
        for part in [
            "40 workloads",
            "Showing 1 of 40",
            "/prism/?attention_limit=100",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }

    #[test]
    fn failure_counts_link_to_the_failures_under_the_base_path() {
        let overview = Overview::sample();
        let html = html(&overview);
        let job = overview.failing.newest[0].id;
        assert!(
            html.contains(r#"class="stat bad" href="/prism/ui/jobs?failures=true""#),
            "{html}"
        );
        assert!(
            html.contains(&format!("/prism/ui/jobs/{job}?state=FAILED")),
            "{html}"
        );
    }

    #[test]
    fn a_series_shorter_than_the_window_is_explained() {
        let mut overview = Overview::sample();
        assert!(html(&overview).contains("Recorded since"));
        overview.now.0 += overview.window_ms;
        assert!(!html(&overview).contains("Recorded since"));
    }
}
