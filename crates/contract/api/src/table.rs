//! The route table: the single source for routing, authorisation, the OpenAPI document and metric
//! labels.

use crate::route::Route;

mod access;
mod agent_messages;
mod agent_program;
mod agents;
mod cluster;
mod clusters;
mod data;
mod events;
mod impact;
mod jobs;
mod logins;
mod nodes;
mod overview;
mod pools;
mod sandboxes;
mod schedules;
mod stacks;
mod sweeps;
mod templates;
mod webhooks;
mod workload_instances;
mod workload_machines;
mod workloads;

const PARTS: &[&[Route]] = &[
    cluster::ROUTES,
    overview::ROUTES,
    nodes::ROUTES,
    jobs::ROUTES,
    sweeps::ROUTES,
    sandboxes::ROUTES,
    templates::ROUTES,
    workloads::ROUTES,
    workload_instances::ROUTES,
    workload_machines::ROUTES,
    stacks::ROUTES,
    schedules::ROUTES,
    agents::ROUTES,
    agent_messages::ROUTES,
    agent_program::ROUTES,
    access::ROUTES,
    logins::ROUTES,
    events::ROUTES,
    data::ROUTES,
    impact::ROUTES,
    webhooks::ROUTES,
    clusters::ROUTES,
    pools::ROUTES,
];

/// All routes.
///
/// A `static`, because a `const` would compile every schema and sample again in each crate that uses it.
pub static ROUTES: &[Route] = &{
    let mut all = [PARTS[0][0]; count(PARTS)];
    concat(PARTS, &mut all);
    all
};

const fn count(parts: &[&[Route]]) -> usize {
    match parts {
        [] => 0,
        [first, rest @ ..] => first.len() + count(rest),
    }
}

const fn concat(parts: &[&[Route]], into: &mut [Route]) {
    if let [first, rest @ ..] = parts {
        let (head, tail) = into.split_at_mut(first.len());
        head.copy_from_slice(first);
        concat(rest, tail);
    }
}
