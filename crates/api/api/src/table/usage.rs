//! Routes for usage totals and allowances.

use prism_types::{Noun, Verb};

use crate::route::ParamKind;
use crate::row::{CURSOR, LIMIT, NAMESPACE, get, param, post};
use crate::{AllowanceUpdate, AllowanceView, Page, Role, USAGE_GROUPS, UsageRow};

declare_routes! {
    /// List CPU, memory and GPU time and model calls, for the current month by default
    UsageList() -> Page<UsageRow> = get("/api/v1/usage", Noun::Namespaces)
        .query(&[
            LIMIT,
            CURSOR,
            NAMESPACE,
            param("by", ParamKind::Choices(USAGE_GROUPS), "Group by these properties. Default: `namespace`"),
            param("user", ParamKind::Text, "Filter by user or token name"),
            param("month", ParamKind::Text, "One month in UTC, as `YYYY-MM`"),
            param("from", ParamKind::Text, "The first month or day in UTC, as `YYYY-MM` or `YYYY-MM-DD`"),
            param("to", ParamKind::Text, "The last month or day, inclusive"),
        ]);

    /// List GPU quotas and monthly allowances with their usage
    AllowanceList() -> Page<AllowanceView> = get("/api/v1/allowances", Noun::Namespaces)
        .query(&[LIMIT, CURSOR]);

    /// Change the GPU quota or monthly allowance of a namespace, user, token or agent type
    AllowanceSet(AllowanceUpdate) = post("/api/v1/allowances", Noun::Namespaces)
        .verb(Verb::Change)
        .role(Role::Admin)
        .everywhere();
}
