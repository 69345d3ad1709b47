//! Filters, sorts and pages the node list.

use std::collections::BTreeMap;
use std::num::ParseIntError;
use std::str::FromStr;

use axum::body::Body;
use axum::http::Response;
use prism_api::CountedPage;
use prism_state::{Node, State};

use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

/// A node's rank in the requested order, then its unique name.
type SortKey<'a> = (u64, &'a str);

/// The last key of the previous page: `NAME.RANK`, or `NAME` if the rank is 0.
struct Cursor {
    rank: u64,
    name: String,
}

impl FromStr for Cursor {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, rank) = text.split_once('.').unwrap_or((text, "0"));
        Ok(Self {
            rank: rank.parse()?,
            name: name.to_owned(),
        })
    }
}

fn cursor_text((rank, name): SortKey<'_>) -> String {
    match rank {
        0 => name.to_owned(),
        _ => format!("{name}.{rank}"),
    }
}

fn sort_key<'a>(node: &'a Node, sort: &str) -> SortKey<'a> {
    let rank = match sort {
        "state" => 2 * node.record().state as u64 + u64::from(node.record().cordoned),
        "tasks" => u64::from(node.tasks()),
        "instances" => node.instances().len() as u64,
        "cpu" => u64::from(node.reserved().cpu.0),
        "memory" => node.reserved().memory.0,
        _ => 0,
    };
    (rank, node.record().name.as_str())
}

pub(crate) async fn list_nodes(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (filter, limit, query) = (
        list::Filter::from_request(request)?,
        list::limit(request)?,
        &request.query,
    );
    let sort = query
        .text("sort")
        .filter(|sort| *sort != "name")
        .unwrap_or_default();
    let tag = list::tag(request, &format!("n{sort}"), "desc");
    let after: Option<Cursor> = list::cursor(request, &tag)?;
    let descending = query.text("order") == Some("desc");
    let compare = |a: SortKey<'_>, b: SortKey<'_>| {
        let order = a.0.cmp(&b.0).then_with(|| a.1.cmp(b.1));
        if descending { order.reverse() } else { order }
    };
    let read = |state: &State| {
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        let mut nodes: Vec<(SortKey<'_>, &Node)> = Vec::new();
        for node in state.nodes() {
            let (record, key) = (node.record(), sort_key(node, sort));
            let is_found = filter.search.matches(record.name.as_str(), record.id.0);
            if !is_found || !filter.matches_node(record) {
                continue;
            }
            *counts.entry(record.state.as_str()).or_default() += 1;
            let is_later = after
                .as_ref()
                .is_none_or(|last| compare(key, (last.rank, last.name.as_str())).is_gt());
            if is_later && query.matches_state(record.state.as_str()) {
                nodes.push((key, node));
            }
        }
        // Only the page is sorted.
        if nodes.len() > limit {
            nodes.select_nth_unstable_by(limit, |a, b| compare(a.0, b.0));
            nodes.truncate(limit + 1);
        }
        nodes.sort_unstable_by(|a, b| compare(a.0, b.0));
        let page = list::page(nodes, limit, &tag, |entry| cursor_text(entry.0));
        let views = page
            .items
            .iter()
            .map(|entry| super::view(&app.control, state, entry.1));
        let counts = counts
            .into_iter()
            .map(|(name, count)| (name.to_owned(), count));
        CountedPage {
            items: views.collect(),
            next: page.next,
            counts: query.flag("counts").then(|| counts.collect()),
        }
    };
    let page: CountedPage<prism_api::NodeView> = app.control.read(read).await;
    response::json(&page)
}
