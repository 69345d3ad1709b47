//! Routes for the overview and the change feed.

use prism_types::Noun;

use crate::route::{ParamKind, events};
use crate::row::{NAMESPACE, get, param};
use crate::{ATTENTION_LIMIT_MAX, ChangeNotice, OVERVIEW_WINDOWS, Overview, Untyped};

declare_routes! {
    /// Get resource use, throughput, failures and latency over time
    OverviewGet() -> Overview = get("/api/v1/overview", Noun::Cluster)
        .query(&[
            NAMESPACE,
            param(
                "window",
                ParamKind::Choice(OVERVIEW_WINDOWS),
                "Period to cover. Default: `15m`",
            ),
            param(
                "attention_limit",
                ParamKind::PageSize(ATTENTION_LIMIT_MAX),
                "Number of items of each kind in `needs_attention`, up to 100. Default: 5",
            ),
        ]);

    /// Stream the types of resources that changed, at most once per second
    ChangeFeed() -> Untyped = get("/api/v1/changes", Noun::Events)
        .query(&[
            NAMESPACE,
            param(
                "follow",
                ParamKind::Flag,
                "Keep streaming after the first notice",
            ),
        ])
        .answers(events::<ChangeNotice>());
}
