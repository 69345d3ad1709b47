//! Tests of the rendered components.

use prism_api::{Op, Role};

use super::*;
use crate::PageContext;

async fn render(cx: &PageContext, layout: Layout, table: Table) -> String {
    let body = layout.render(cx, &table).unwrap().into_body();
    let bytes = axum::body::to_bytes(body, 1 << 20).await.unwrap();
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[tokio::test]
async fn markup_stays_text_in_every_component() {
    const MARKUP: &str = "\"><marquee>";
    let cx = PageContext::for_test("/ui/jobs?search=%3Cmarquee%3E&namespace=%3Cmarquee%3E");
    let action = Action::new(&cx, Op::JobCancel, MARKUP, cx.url("/")).confirm(MARKUP);
    let mut table = Table::new(&cx, MARKUP, vec![Column::text(MARKUP); 3])
        .filters(Filters::new(&cx).search("search", MARKUP));
    table.row(
        MARKUP,
        vec![
            Cell::code(MARKUP).note(MARKUP),
            Cell::state(MARKUP),
            Cell::action(action),
        ],
    );
    let html = render(&cx, Layout::new(MARKUP).subtitle(MARKUP), table).await;
    assert!(!html.contains("<marquee"), "{html}");
    for component in [
        "<code>",
        "<span class=\"badge",
        "<form class=\"action",
        "<input type=\"search",
    ] {
        assert!(html.contains(component), "{component} was escaped: {html}");
    }
}

#[tokio::test]
async fn every_address_has_the_base_path() {
    let cx = PageContext::for_test("/ui/jobs/x?cursor=a");
    let table = Table::new(&cx, "Tasks", Vec::new())
        .filters(Filters::new(&cx).search("search", "Name"))
        .next(Some("b".to_owned()));
    let html = render(&cx, Layout::new("x").live("jobs"), table).await;
    assert!(html.contains("data-feed=\"/prism/ui/live\""));
    let html = html.replace("aria-keyshortcuts=\"/\"", "");
    assert_eq!(
        html.matches("=\"/").count(),
        html.matches("=\"/prism/").count()
    );
}

#[tokio::test]
async fn a_viewer_is_offered_no_actions_or_administration() {
    for (role, offered) in [(Role::Admin, true), (Role::Viewer, false)] {
        let cx = PageContext::for_test("/ui/jobs/x").with_role(role);
        let cancel = Action::new(&cx, Op::JobCancel, "Cancel", cx.url("/ui/jobs/x/cancel"));
        let html = render(
            &cx,
            Layout::new("x").action(cancel),
            Table::new(&cx, "Tasks", Vec::new()),
        )
        .await;
        for path in ["/cancel", "/ui/submit", "/ui/tokens", "/ui/audit"] {
            assert_eq!(html.contains(path), offered, "{role}: {path}");
        }
    }
}

#[test]
fn the_sorted_column_links_to_the_reverse_order() {
    let cx = PageContext::for_test("/ui/jobs?sort=name&order=asc");
    let mut table = Table::new(&cx, "Jobs", vec![Column::text("Name").sort("name")]);
    table.row(1, vec![Cell::text("a")]);
    let html = table.to_string();
    assert!(
        html.contains("aria-sort=\"ascending\"") && html.contains("order=desc"),
        "{html}"
    );
}

#[test]
fn filtering_keeps_other_parameters_but_not_the_cursor() {
    let cx = PageContext::for_test("/ui/events?namespace=lab&cursor=a&kind=job.failed");
    let html = Filters::new(&cx)
        .select("kind", "Kind", ["job"])
        .to_string();
    assert!(html.contains("name=\"namespace\" value=\"lab\""));
    assert!(html.contains("value=\"job.failed\" selected"));
    assert!(!html.contains("cursor"));
}

#[test]
fn one_failure_among_many_tasks_is_visible_in_a_bar() {
    let html = Cell::progress(&[(Tone::Good, 99_999), (Tone::Bad, 1)], 100_000, "").to_string();
    assert!(
        html.contains("class=\"bad\" x=\"98\" width=\"2\""),
        "{html}"
    );
}
