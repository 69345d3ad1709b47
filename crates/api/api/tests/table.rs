//! Checks route permissions against an independent list, and that more privileges never reduce
//! access.

use std::collections::BTreeSet;

use prism_api::{Access, Denied, Op, ROUTES, Role, Route, RouteScope};
use prism_types::{Name, Noun, Scope, Verb};
use proptest::prelude::*;

#[test]
fn each_path_and_method_has_one_route() {
    let endpoints: BTreeSet<_> = ROUTES.iter().map(|r| (r.path, r.method)).collect();
    assert_eq!(endpoints.len(), ROUTES.len());
}

#[rustfmt::skip]
const EXPECTED_PERMISSIONS: &[(Op, Noun, Verb, Role, RouteScope)] = &[
    (Op::JobSubmit, Noun::Jobs, Verb::Create, Role::Submitter, RouteScope::Namespaced),
    (Op::JobList, Noun::Jobs, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::JobCancel, Noun::Jobs, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::JobLogs, Noun::Jobs, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::SweepGet, Noun::Sweeps, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::SandboxDelete, Noun::Sandboxes, Verb::Delete, Role::Submitter, RouteScope::Namespaced),
    (Op::ExecStart, Noun::Sandboxes, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::FileGet, Noun::Sandboxes, Verb::Read, Role::Submitter, RouteScope::Namespaced),
    (Op::FileDelete, Noun::Sandboxes, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::SecretLink, Noun::Secrets, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::ScheduleApply, Noun::Schedules, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::ScheduleRun, Noun::Schedules, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadApply, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadDelete, Noun::Workloads, Verb::Delete, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadLogLines, Noun::Workloads, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::StackLogLines, Noun::Workloads, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::AgentLogLines, Noun::Agents, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::WorkloadLogs, Noun::Workloads, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::WorkloadPlan, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadRevisions, Noun::Workloads, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::WorkloadMetricsGet, Noun::Workloads, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::WorkloadInstances, Noun::Workloads, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::WorkloadScale, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadStop, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadStart, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadRestart, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadRollback, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadExecStart, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadExecGet, Noun::Workloads, Verb::Read, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadExecEvents, Noun::Workloads, Verb::Read, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadExecInput, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadExecSignal, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadExecResize, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::SandboxFork, Noun::Sandboxes, Verb::Create, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadConsoleRead, Noun::Workloads, Verb::Read, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadConsoleClose, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::WorkloadSnapshotRestore, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::StackGet, Noun::Workloads, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::StackDelete, Noun::Workloads, Verb::Delete, Role::Submitter, RouteScope::Namespaced),
    (Op::StackApply, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::StackPlan, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::StackBinds, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::StackRedeploy, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::StackWebhookGet, Noun::Workloads, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::RepositoryPut, Noun::Cluster, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::ClusterBackupSchedule, Noun::Cluster, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::VolumeRestore, Noun::Volumes, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::VolumeArchiveRead, Noun::Volumes, Verb::Change, Role::Submitter, RouteScope::Namespaced),
    (Op::NodeRecover, Noun::Nodes, Verb::Change, Role::Operator, RouteScope::Cluster),
    (Op::PoolGet, Noun::Nodes, Verb::Read, Role::Viewer, RouteScope::Shared),
    (Op::PoolApply, Noun::Nodes, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::PoolResume, Noun::Nodes, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::PoolRemove, Noun::Nodes, Verb::Delete, Role::Admin, RouteScope::Cluster),
    (Op::NodeList, Noun::Nodes, Verb::Read, Role::Viewer, RouteScope::Shared),
    (Op::NodeLabel, Noun::Nodes, Verb::Change, Role::Operator, RouteScope::Cluster),
    (Op::NodeDrain, Noun::Nodes, Verb::Change, Role::Operator, RouteScope::Cluster),
    (Op::NodeCordon, Noun::Nodes, Verb::Change, Role::Operator, RouteScope::Cluster),
    (Op::NodeRemove, Noun::Nodes, Verb::Delete, Role::Admin, RouteScope::Cluster),
    (Op::TokenCreate, Noun::Tokens, Verb::Create, Role::Admin, RouteScope::Namespaced),
    (Op::TokenRevoke, Noun::Tokens, Verb::Delete, Role::Admin, RouteScope::Namespaced),
    (Op::OidcSet, Noun::Tokens, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::OidcGroupSet, Noun::Tokens, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::UserList, Noun::Tokens, Verb::Read, Role::Admin, RouteScope::Cluster),
    (Op::CaGet, Noun::Members, Verb::Read, Role::Admin, RouteScope::Cluster),
    (Op::CaDeny, Noun::Members, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::CaIssue, Noun::Tokens, Verb::Create, Role::Admin, RouteScope::Namespaced),
    (Op::CaRotate, Noun::Members, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::JoinTokenCreate, Noun::JoinTokens, Verb::Create, Role::Admin, RouteScope::Cluster),
    (Op::NamespaceList, Noun::Namespaces, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::NamespacePut, Noun::Namespaces, Verb::Change, Role::Admin, RouteScope::Cluster),
    (Op::NamespaceRemove, Noun::Namespaces, Verb::Delete, Role::Admin, RouteScope::Cluster),
    (Op::EventList, Noun::Events, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::EventVerify, Noun::Events, Verb::Read, Role::Admin, RouteScope::Cluster),
    (Op::Explain, Noun::Explain, Verb::Read, Role::Viewer, RouteScope::Namespaced),
    (Op::ImageLoad, Noun::Images, Verb::Create, Role::Operator, RouteScope::Cluster),
    (Op::ImageList, Noun::Images, Verb::Read, Role::Viewer, RouteScope::Shared),
];

#[test]
fn routes_have_the_expected_permissions() {
    for (op, noun, verb, role, reach) in EXPECTED_PERMISSIONS.iter().copied() {
        let r = Route::of(op);
        let actual = (r.resource_type, r.verb, r.access, r.scope);
        assert_eq!(
            actual,
            (noun, verb, Access::Token(role), reach),
            "{}",
            op.name()
        );
    }
    let open: Vec<&str> = ROUTES
        .iter()
        .filter(|r| r.access == Access::Open)
        .map(|r| r.op.name())
        .collect();
    assert_eq!(
        open,
        [
            "Health",
            "Metrics",
            "OpenApi",
            "OpenApiVersioned",
            "StackPush",
            "AppPush",
            "AgentTypeCardGet",
            "LoginOptionsGet",
            "OidcLoginStart",
            "OidcLoginFinish",
            "DeviceLoginPoll"
        ]
    );
    // A token limited to some namespaces must not be able to change nodes or the cluster.
    for r in ROUTES.iter().filter(|r| r.is_mutating()) {
        assert_ne!(r.scope, RouteScope::Shared, "{}", r.op.name());
    }
}

fn scope() -> impl Strategy<Value = Scope> {
    let names: Vec<Name> = ["a", "b"].iter().map(|n| n.parse().unwrap()).collect();
    let names = proptest::option::of(proptest::sample::subsequence(names, 0..=2));
    let nouns = proptest::option::of(proptest::sample::subsequence(Noun::ALL.to_vec(), 0..=4));
    let verbs = proptest::option::of(proptest::sample::subsequence(Verb::ALL.to_vec(), 0..=3));
    (names, nouns, verbs).prop_map(|(names, nouns, verbs)| Scope {
        namespaces: names.map(|all| all.into_iter().collect()),
        nouns: nouns.map(|all| all.into_iter().collect()),
        verbs: verbs.map(|all| all.into_iter().collect()),
    })
}

/// Returns the intersection of two scopes.
fn intersect(a: &Scope, b: &Scope) -> Scope {
    Scope {
        namespaces: common(&a.namespaces, &b.namespaces),
        nouns: common(&a.nouns, &b.nouns),
        verbs: common(&a.verbs, &b.verbs),
    }
}

fn common<T: Ord + Clone>(a: &Option<BTreeSet<T>>, b: &Option<BTreeSet<T>>) -> Option<BTreeSet<T>> {
    match (a, b) {
        (None, other) | (other, None) => other.clone(),
        (Some(a), Some(b)) => Some(a.intersection(b).cloned().collect()),
    }
}

fn role() -> impl Strategy<Value = Role> {
    proptest::sample::select(Role::ALL.to_vec())
}

proptest! {
    #[test]
    fn a_higher_role_and_wider_scope_never_reduce_access(
        (small, large) in (scope(), scope()),
        (low, high) in (role(), role()),
    ) {
        let small = intersect(&small, &large);
        prop_assert!(large.covers(&small));
        let (low, high) = (low.min(high), low.max(high));
        for route in ROUTES {
            if route.authorize(low, &small).is_ok() {
                prop_assert_eq!(route.authorize(high, &large), Ok(()), "{}", route.op.name());
            }
        }
    }

    #[test]
    fn a_route_is_open_exactly_when_role_noun_verb_and_reach_allow_it(scope in scope(), role in role()) {
        for route in ROUTES {
            let Access::Token(needed) = route.access else {
                prop_assert_eq!(route.authorize(role, &scope), Ok(()));
                continue;
            };
            let in_scope = scope.nouns.as_ref().is_none_or(|all| all.contains(&route.resource_type))
                && scope.verbs.as_ref().is_none_or(|all| all.contains(&route.verb));
            let in_reach = route.scope != RouteScope::Cluster || scope.namespaces.is_none();
            let expected = match () {
                () if role < needed => Err(Denied::Role(needed)),
                () if !in_scope && route.scope != RouteScope::Caller => Err(Denied::Scope),
                () if !in_reach => Err(Denied::Namespaces),
                () => Ok(()),
            };
            prop_assert_eq!(route.authorize(role, &scope), expected);
        }
    }
}
