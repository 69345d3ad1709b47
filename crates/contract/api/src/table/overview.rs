//! Routes for the overview and the change feed.

use prism_types::Noun;

use crate::route::{Op, ParamKind, Route, events, json};
use crate::row::{NAMESPACE, get, param};
use crate::{ChangeNotice, OVERVIEW_WINDOWS, Overview};

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::OverviewGet,
        "/api/v1/overview",
        Noun::Cluster,
        "Get resource use, throughput, failures and latency over time",
    )
    .query(&[
        NAMESPACE,
        param(
            "window",
            ParamKind::Choice(OVERVIEW_WINDOWS),
            "Period to cover. Default: `15m`",
        ),
    ])
    .answers(json::<Overview>()),
    get(
        Op::ChangeFeed,
        "/api/v1/changes",
        Noun::Events,
        "Stream the types of resources that changed, at most once per second",
    )
    .query(&[
        NAMESPACE,
        param(
            "follow",
            ParamKind::Flag,
            "Keep streaming after the first notice",
        ),
    ])
    .answers(events::<ChangeNotice>()),
];
