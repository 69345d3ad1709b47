//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::activity::series::{Bucket, TimeSeries};
pub use crate::agent_spans::AgentSpans;
pub use crate::certificates::validation::validate;
pub use crate::cpu_meter::{CpuMeter, SampledRun};
pub use crate::services::outbox::{ITEM_BYTES, MESSAGE_BYTES, TableOutbox};
pub use crate::steps::leases::{LeaseTimer, STALL_THRESHOLD};
pub use crate::transitions::count_tasks;
pub use crate::waits::{WaitEntry, WaitRegistry};
pub use crate::workload_metrics::usage::UsageMeter;
