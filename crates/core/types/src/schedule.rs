//! Policies and outcomes of scheduled runs. Clients match on their names.

use serde::{Deserialize, Serialize};

use crate::named_enum;

named_enum! {
    /// What happens when a run is due while an earlier one is active.
    #[derive(Default)]
    OverlapPolicy {
        /// The new run is skipped.
        #[default]
        Skip = "skip",
        /// Both run.
        Allow = "allow",
        /// The earlier run is cancelled, and the new one starts when it has stopped.
        Replace = "replace",
        /// The new run waits for the earlier one.
        Queue = "queue",
    }
}

named_enum! {
    /// What happens to due times that passed during an outage or a clock jump.
    #[derive(Default)]
    MissedPolicy {
        /// None of them runs.
        #[default]
        Skip = "skip",
        /// The latest one runs late.
        RunOnce = "run-once",
    }
}

named_enum! {
    /// What a schedule did at a due time.
    ScheduleOutcome {
        /// A job was submitted.
        Started = "started",
        /// An earlier run was still active.
        Skipped = "skipped",
        /// The time passed during an outage or a clock jump.
        Missed = "missed",
        /// The job was not accepted.
        Refused = "refused",
    }
}
