//! The results of the search box, which finds resources of every kind by part of their name.

mod lookup;

use askama::Template;
use axum::Router;
use axum::routing::get;
use futures::future::try_join_all;

use self::lookup::{Gap, KindMatches, SCAN_LIMIT};
use super::kind::ResourceKind;
use crate::ui::{Cell, Column, Layout, Table};
use crate::{PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new().route("/ui/search", get(show))
}

#[derive(Template)]
#[template(path = "search/results.html")]
struct ResultsPage {
    gaps: Vec<GapNotice>,
    table: Table,
}

struct GapNotice {
    text: String,
    label: String,
    href: String,
}

async fn show(cx: PageContext) -> PageResult {
    let text = cx.query("q").unwrap_or_default().trim();
    let kinds = ResourceKind::all().filter(|it| !text.is_empty() && cx.caller().may(it.list_op()));
    let found = try_join_all(kinds.map(|kind| lookup::search(&cx, kind, text))).await?;
    let layout = match text {
        "" => Layout::new("Search"),
        _ => Layout::new("Search").subtitle(format!(
            "Names that contain “{text}”, in all your namespaces"
        )),
    };
    layout.render(&cx, &page(&cx, text, &found))
}

fn page(cx: &PageContext, text: &str, found: &[KindMatches]) -> ResultsPage {
    let gaps = Vec::from_iter(found.iter().filter_map(|it| notice(cx, text, it)));
    let columns = vec![
        Column::text("Name"),
        Column::text("Kind"),
        Column::text("State"),
        Column::text("Namespace").secondary(),
        Column::number("Created").secondary(),
    ];
    let mut table = Table::new(cx, "Results", columns).empty(match (text, gaps.is_empty()) {
        ("", _) => "Enter part of a name, or an ID, in the search box.",
        (_, true) => "Nothing matches this search.",
        (_, false) => "Nothing matches among the records that were searched.",
    });
    let all = found
        .iter()
        .flat_map(|of| of.matches.iter().map(move |it| (of.kind, it)));
    let mut rows = Vec::from_iter(all);
    // Whole names come first, then their beginnings.
    let wanted = text.to_lowercase();
    rows.sort_by_cached_key(|(_, it)| {
        let name = it.label().to_lowercase();
        (name != wanted, !name.starts_with(&wanted))
    });
    for (index, (kind, it)) in rows.into_iter().enumerate() {
        let url = kind.url(cx, it.label(), it.id.as_deref(), it.namespace.as_deref());
        let cells = vec![
            Cell::link(it.label(), url),
            Cell::text(format::capitalize(kind.singular())),
            it.shown_state().map_or_else(Cell::empty, Cell::state),
            Cell::optional(it.namespace.as_ref()),
            Cell::ago(cx, it.created),
        ];
        table.row(index, cells);
    }
    ResultsPage { gaps, table }
}

fn notice(cx: &PageContext, text: &str, found: &KindMatches) -> Option<GapNotice> {
    let plural = found.kind.plural();
    let (problem, verb) = match found.gap.as_ref()? {
        Gap::MoreMatches => (format!("More {plural} match."), "Show all matching"),
        Gap::ScanStopped => {
            let count = format::count(SCAN_LIMIT);
            (
                format!("Only the newest {count} {plural} were searched."),
                "Search all",
            )
        }
        Gap::Failed(why) => (
            format!("Cannot search {plural}: {why}."),
            "Open the list of",
        ),
    };
    Some(GapNotice {
        text: problem,
        label: format!("{verb} {plural}"),
        href: cx.url_with(
            &found.kind.list_path(),
            &[("namespace", ""), ("search", text)],
        ),
    })
}

#[cfg(test)]
mod tests {
    use prism_api::{Page, Route, WorkType};

    use super::lookup::Match;
    use super::*;

    fn html(kind: WorkType, names: &[&str], next: Option<&str>) -> String {
        let named = |name: &&str| Match {
            name: Some((*name).to_owned()),
            ..Match::default()
        };
        let list = Page {
            items: names.iter().map(named).collect(),
            next: next.map(str::to_owned),
        };
        let found = [KindMatches::of(ResourceKind::Work(kind), list)];
        page(&PageContext::for_test("/ui/search"), "Web", &found).to_string()
    }

    #[test]
    fn the_list_of_every_kind_can_be_searched() {
        for kind in ResourceKind::all() {
            assert!(Route::of(kind.list_op()).has_param("search"), "{kind:?}");
        }
    }

    #[test]
    fn a_whole_name_comes_before_longer_ones() {
        let html = html(WorkType::Workload, &["my-web", "web-2", "web"], None);
        let positions = [">web<", ">web-2<", ">my-web<"].map(|name| html.find(name).unwrap());
        assert!(
            positions.is_sorted() && !html.contains("incomplete"),
            "{html}"
        );
    }

    #[test]
    fn a_search_that_stopped_early_links_to_the_full_search() {
        let html = html(WorkType::Agent, &[], Some("agent.x"));
        assert!(html.contains("Only the newest 30,000 agents"), "{html}");
        assert!(html.contains("/prism/ui/agents?search=Web"), "{html}");
    }
}
