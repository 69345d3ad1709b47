//! What the gateway's own routes share with [leader services](crate::service): lookups, views and
//! checks. Using them keeps a service's answers and permissions the same as those of the routes.

/// Image builds, and the images that they produce.
pub mod builds {
    pub use crate::routes::images::builds::submit;
    pub use crate::routes::images::built_images::resolve as resolve_image;
}

/// Uploaded files.
pub mod contents {
    pub use crate::routes::contents::{COPY_WAIT, call, check, digests, keep, own_node, replicate};
}

/// The event log.
pub mod events {
    pub use crate::routes::events::follow::{gap, removed_event};
    pub use crate::routes::events::kinds::check_kind;
    pub use crate::routes::events::{EventBatch, EventSelector, read};
}

/// The effects of a change on stored data.
pub mod impact {
    pub use crate::routes::workloads::impact::{require_consent, views};
}

/// Explanations.
pub mod explain {
    pub use crate::routes::cluster::explain::find_task;
}

/// Images.
pub mod images {
    pub use crate::routes::images::built_images::resolve as resolve_built;
}

/// Jobs.
pub mod jobs {
    pub use crate::routes::admission::roll_back_volumes;
    pub use crate::routes::jobs::submit::{
        INLINE_PARSE_BYTES_MAX, admit_work, apply_query_namespace, check_memory, seed,
    };
    pub use crate::routes::jobs::{
        by_id_in, change, counts, find, job_response, non_empty, removed_view, view, with_cause,
    };
}

/// Nodes.
pub mod nodes {
    pub use crate::routes::nodes::drain_limit;
    pub use crate::routes::nodes::drained_files::check as check_drained_files;
}

/// The files that replicas have outside volumes.
pub mod own_files {
    pub use crate::routes::workloads::own_files::{OwnFilesImpact, impact, of_replicas};
}

/// Sandboxes.
pub mod sandboxes {
    pub use crate::routes::sandboxes::sandbox_start::default_disk;
    pub use crate::routes::sandboxes::view;
}

/// Secrets.
pub mod secrets {
    pub use crate::routes::secrets::versions;
}

/// Stacks.
pub mod stacks {
    pub use crate::handler::stack_key::StackKey;
}

/// The cache of pipeline stages.
pub mod stage_cache {
    pub use crate::routes::jobs::stage_cache::{
        CacheDecision, EarlierStage, OutputsStatus, StagePrediction, StageQuery, decide,
        outputs_status, predict,
    };
}

/// Sweeps.
pub mod sweeps {
    pub use crate::routes::jobs::sweeps::respond;
}

/// Volumes and VM disks.
pub mod volumes {
    pub use crate::routes::volumes::names::{parse_name, parse_subject, subject};
    pub use crate::routes::volumes::quota::check_operation as check_quota;
    pub use crate::routes::volumes::{find, managed, place, reject_shadowing};
}

/// Workloads.
pub mod workloads {
    pub use crate::handler::workload_lookup::{pinned_image, with_specs};
    pub use crate::routes::admission::{AdmissionMode, VolumeChange};
    pub use crate::routes::workloads::apply::{commit as commit_apply, replay};
    pub use crate::routes::workloads::change::{
        RollbackHooks, change, deletes_volumes, keep_last_view, removed_view,
    };
    pub use crate::routes::workloads::edit::{EditTarget, assess_edit};
    pub use crate::routes::workloads::image::resolve as resolve_image;
    pub use crate::routes::workloads::logins::replay_warning as login_replay_warning;
    pub use crate::routes::workloads::network::newly_public;
    pub use crate::routes::workloads::plan::{changes, placeable_spec, rollout, volume_step};
    pub use crate::routes::workloads::preconditions::{check_writer_access, checked_version, lock};
    pub use crate::routes::workloads::prepare::{PreparedApply, apply_quota, parse};
    pub use crate::routes::workloads::revisions::current_spec;
    pub use crate::routes::workloads::view::{live_view, view};
    pub use crate::routes::workloads::wait::{change_token, check_settled, requested_timeout};
    pub use crate::routes::workloads::{
        count, detailed_view, explain_pending, id_of, list, may_read_spec,
    };
}
