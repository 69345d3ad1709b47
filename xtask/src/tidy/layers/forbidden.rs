//! Dependencies that the layers would allow, but that would break an invariant of the architecture.

use super::{LAYERS, Member};

/// Crates that may not use other crates outside tests. Both lists hold crate names or layers.
struct ForbiddenEdges {
    from: &'static [&'static str],
    to: &'static [&'static str],
    reason: &'static str,
}

const FORBIDDEN: &[ForbiddenEdges] = &[
    ForbiddenEdges {
        from: &[
            "interface",
            "engine",
            "driver",
            "prism-worker",
            "prism-client",
        ],
        to: &["prism-state", "prism-scheduler"],
        reason: "only the leader's side makes decisions",
    },
    ForbiddenEdges {
        from: &["engine", "driver"],
        to: &["prism-protocol"],
        reason: "engines and drivers do not know the node protocol",
    },
    ForbiddenEdges {
        from: &["engine"],
        to: &["prism-api"],
        reason: "engines do not know the HTTP API",
    },
    ForbiddenEdges {
        from: &["prism-worker", "prism-gateway", "prism-control"],
        to: &[
            "driver",
            "prism-etcd",
            "prism-image",
            "prism-raft",
            "prism-sandbox",
            "prism-sys",
            "prism-vault",
        ],
        reason: "it uses engines and drivers through traits, which the daemon connects",
    },
    ForbiddenEdges {
        from: &["prism-worker"],
        to: &["prism-control", "prism-gateway", "prism-store"],
        reason: "a worker reaches the leader only through the node protocol",
    },
    ForbiddenEdges {
        from: &["prism-control", "prism-gateway"],
        to: &["prism-worker"],
        reason: "the leader reaches a worker only through the node protocol",
    },
    ForbiddenEdges {
        from: &[
            "prism-a2a",
            "prism-client",
            "prism-dashboard",
            "prism-e2b",
            "prism-grpc",
            "prism-mcp",
        ],
        to: &[
            "prism-control",
            "prism-daemon",
            "prism-gateway",
            "prism-worker",
        ],
        reason: "clients and frontends use only the HTTP API, which checks permissions",
    },
    ForbiddenEdges {
        from: &[
            "interface",
            "driver",
            "prism-dockerfile",
            "prism-spec",
            "prism-state",
        ],
        to: &["prism-compose"],
        reason: "an edit to the Compose reader would rebuild most of Prism; move shared helpers to prism-types",
    },
    ForbiddenEdges {
        from: &["prism-gateway"],
        to: &[
            "prism-app",
            "prism-compose",
            "prism-detect",
            "prism-project-source",
            "prism-stack",
        ],
        reason: "stacks and apps are a leader service, in prism-stacks",
    },
];

/// Returns why `member` may not use `other`.
pub(super) fn reason(member: Member, other: Member) -> Option<&'static str> {
    let lists = |list: &[&str], member: Member| {
        let mut entries = list.iter();
        entries.any(|&it| it == member.name || Some(it) == member.layer)
    };
    let mut rules = FORBIDDEN.iter();
    let rule = rules.find(|it| lists(it.from, member) && lists(it.to, other))?;
    Some(rule.reason)
}

/// Reports the entries that match nothing, so that renaming a crate cannot disable a rule.
pub(super) fn unknown_names(members: &[Member]) -> Vec<String> {
    let names = FORBIDDEN.iter().flat_map(|it| it.from.iter().chain(it.to));
    names
        .filter(|&name| !LAYERS.contains(name) && !members.iter().any(|it| it.name == *name))
        .map(|name| format!("{}: {name} is neither a crate nor a layer", file!()))
        .collect()
}
