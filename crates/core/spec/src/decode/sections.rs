//! Arranges the field declarations into the sections of the reference pages.

use super::{
    agent, agent_type, attachments, build, common, exposure, files, health, inputs, job, kind,
    models, offload, options, placement, policy, pool, program, project, provider, resources,
    retries, sandbox, schedule, search, service, space, sweep, vm, volumes, workload,
};
use crate::fields::Field;

/// The title and the fields of each section. A page shows the rows that belong to its kind of spec.
#[rustfmt::skip]
pub static SECTIONS: &[(&str, &[&[Field]])] = &[
    ("Identity", &[common::IDENTITY_FIELDS]),
    ("Program", &[files::COMMAND_FIELDS, sweep::RUNNER_FIELDS, kind::KIND_FIELDS, program::PROGRAM_FIELDS, kind::PRIVILEGE_FIELDS]),
    ("Input and lifecycle", &[agent::LIFECYCLE_FIELDS]),
    ("Agent types", &[agent_type::FIELDS]),
    ("Rights", &[agent::RIGHTS_FIELDS]),
    ("Budget", &[agent::BUDGET_FIELDS]),
    ("Replicas and restarts", &[workload::RESTART_FIELDS]),
    ("Updates", &[policy::UPDATE_FIELDS]),
    ("Autoscaling", &[policy::SCALE_FIELDS]),
    ("Health check", &[health::FIELDS]),
    ("Tasks", &[job::FIELDS]),
    ("Search space", &[space::FIELDS]),
    ("Search method", &[search::FIELDS]),
    ("Objective and early stopping", &[sweep::OBJECTIVE_FIELDS]),
    ("Aggregation", &[sweep::AGGREGATE_FIELDS]),
    ("Environment", &[common::ENVIRONMENT_FIELDS, program::START_FIELDS, kind::IMAGE_FIELDS, build::FIELDS, sandbox::BOOT_FIELDS,
        common::ISOLATION_FIELDS, project::TOOL_FIELDS]),
    ("Input and output files", &[project::PROJECT_FIELDS, files::UPLOAD_FIELDS, inputs::FIELDS, project::OUTPUT_FIELDS]),
    ("Resources", &[resources::FIELDS, workload::RESERVE_FIELDS, resources::PROCESS_FIELDS, attachments::DEVICE_FIELDS]),
    ("Time limits and retries", &[retries::FIELDS]),
    ("Lifetime", &[sandbox::LIFETIME_FIELDS]),
    ("Scheduling", &[common::PRIORITY_FIELDS, placement::FIELDS, policy::SPREAD_FIELDS, common::ORDER_FIELDS]),
    ("Pools, other clusters and verification", &[offload::FIELDS]),
    ("Recurring runs", &[schedule::FIELDS]),
    ("Volumes", &[volumes::FIELDS]),
    ("Network and secrets", &[attachments::NETWORK_FIELDS]),
    ("Model calls", &[models::FIELDS]),
    ("Service network", &[service::FIELDS]),
    ("Published ports and routes", &[exposure::FIELDS]),
    ("Container settings", &[options::FIELDS]),
    ("VMs and microVMs", &[kind::MONITOR_FIELDS, vm::image::FIELDS, vm::SIZE_FIELDS, vm::disks::FIELDS, vm::networks::FIELDS, vm::login::FIELDS,
        vm::BOOT_FIELDS]),
    ("Fields for API clients", &[kind::CUSTOM_FIELDS, common::FILE_TIME_FIELDS, project::TREE_FIELDS]),
    ("Pool", &[pool::POOL_FIELDS]),
    ("Time limits", &[pool::TIME_LIMIT_FIELDS]),
    ("Worker", &[pool::WORKER_FIELDS]),
    ("Slurm", &[provider::SLURM_FIELDS]),
    ("EC2", &[provider::EC2_FIELDS]),
    ("Your own provider", &[provider::COMMAND_FIELDS]),
];
