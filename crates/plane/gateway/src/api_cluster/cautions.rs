//! Warnings about risky cluster settings, shown by `info` and `doctor`.

use prism_state::{Role, State};
use prism_types::TimeMs;

/// Names in one sentence.
const NAMED: usize = 4;

/// `a, b, c, d and 3 more`; `None` of none.
fn some_of<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let names: Vec<&str> = names.collect();
    let first = names[..names.len().min(NAMED)].join(", ");
    match names.len().saturating_sub(NAMED) {
        _ if names.is_empty() => None,
        0 => Some(first),
        more => Some(format!("{first} and {more} more")),
    }
}

pub(crate) fn of(state: &State, is_on_network: bool, now: TimeMs) -> Vec<String> {
    let handed_out = || {
        let good = state
            .tokens()
            .filter(|t| t.expires.is_none_or(|at| at > now));
        good.filter(|t| !state.is_root_token(t))
    };
    let nodes = state.nodes().map(|n| n.record()).filter(|n| n.allow_plain);
    let plain = some_of(nodes.map(|n| n.name.as_str())).map(|nodes| {
        let may = handed_out().filter(|t| t.role > Role::Viewer && state.may_run_plain(t));
        let who = some_of(may.map(|t| t.name.as_str()));
        let who = who.map_or(String::new(), |who| format!(", as can {who}"));
        format!("--allow-plain on {nodes}: unsandboxed tasks have the permissions of the node's user account and can read its tokens; a server's own token can run such tasks{who}")
    });
    let endless = handed_out().filter(|t| t.expires.is_none());
    let endless = some_of(endless.map(|t| t.name.as_str()))
        .map(|names| format!("tokens that never expire: {names}; create tokens with --expires-in"));
    let has_teams = state.namespaces().nth(1).is_some();
    let everywhere =
        handed_out().filter(|t| t.role < Role::Operator && t.scope.allows_all_namespaces());
    let everywhere = some_of(everywhere.map(|t| t.name.as_str())).filter(|_| has_teams);
    let everywhere = everywhere
        .map(|names| format!("tokens for all namespaces: {names}; create tokens with --namespace"));
    let unlimited = state.namespaces().map(|(record, _)| record);
    let unlimited = unlimited.filter(|n| n.created.0 > 0 && n.quota.is_unlimited());
    let unlimited = some_of(unlimited.map(|n| n.name.as_str())).map(|names| {
        format!("namespaces without a quota: {names}; set one with prismctl namespace set NAME --cpu N --memory SIZE --disk SIZE")
    });
    let open = is_on_network.then(|| {
        "/metrics, /health and /openapi.json need no authentication; they expose no namespace, token or job names".to_owned()
    });
    let upgraded = state
        .retention()
        .filter(|r| r.rule.age.is_none() && r.defaults_from > now);
    let upgraded = upgraded.map(|r| {
        let at = r.defaults_from.utc();
        format!("starting at {at}, finished work is removed after 30 days; change this with prismd --keep TIME|forever")
    });
    let nodes = || state.nodes().map(|n| n.record());
    let unsent = some_of(
        nodes()
            .filter(|n| n.offers.bucket != Some(prism_types::BucketState::AllSent))
            .map(|n| n.name.as_str()),
    )
    .filter(|_| nodes().any(|n| n.offers.bucket.is_some()));
    let unsent = unsent.map(|names| {
        format!(
            "nodes without --bucket, or with outputs or snapshots not yet uploaded to it: {names}"
        )
    });
    let all = [
        unsent, plain, endless, everywhere, unlimited, open, upgraded,
    ];
    all.into_iter().flatten().collect()
}
