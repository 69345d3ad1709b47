//! GPU quotas and monthly allowances of namespaces, accounts and agent types.

pub(crate) mod area;
mod check;
pub(crate) mod command;
mod record;
mod rollouts;
pub(crate) mod services;

pub use area::AllowanceChange;
pub use check::{AllowanceCheck, GpuUse};
pub use command::AllowanceCommand;
pub(crate) use record::AllowanceTable;
pub use record::{AllowanceHolder, AllowanceLimits, AllowanceRecord, usage_hours};
