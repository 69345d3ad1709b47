//! The pages and their actions, one module for each area.

mod agents;
mod audit;
mod builds;
mod clusters;
mod deploy;
mod device_login;
mod events;
mod images;
mod impact;
mod jobs;
mod kind;
mod logs;
mod model_calls;
mod namespaces;
mod nodes;
mod overview;
mod pipelines;
mod pools;
mod route_login;
mod sandboxes;
mod schedules;
mod search;
mod secrets;
mod stacks;
mod submit;
mod sweeps;
mod terminal;
mod tokens;
mod usage;
mod users;
mod volumes;
mod workloads;

use axum::Router;

pub(crate) fn routes() -> Router {
    Router::new()
        .merge(agents::routes())
        .merge(audit::routes())
        .merge(builds::routes())
        .merge(clusters::routes())
        .merge(deploy::routes())
        .merge(device_login::routes())
        .merge(events::routes())
        .merge(images::routes())
        .merge(impact::routes())
        .merge(jobs::routes())
        .merge(logs::routes())
        .merge(model_calls::routes())
        .merge(namespaces::routes())
        .merge(nodes::routes())
        .merge(overview::routes())
        .merge(pipelines::routes())
        .merge(pools::routes())
        .merge(route_login::routes())
        .merge(sandboxes::routes())
        .merge(schedules::routes())
        .merge(search::routes())
        .merge(secrets::routes())
        .merge(stacks::routes())
        .merge(submit::routes())
        .merge(sweeps::routes())
        .merge(terminal::routes())
        .merge(tokens::routes())
        .merge(users::routes())
        .merge(usage::routes())
        .merge(volumes::routes())
        .merge(workloads::routes())
}
