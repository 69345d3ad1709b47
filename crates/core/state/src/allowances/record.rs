//! Allowance records and queries on them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use prism_types::model::ModelBudget;
use prism_types::{MilliGpu, Name, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::{State, UsageAccount, UsageAmount, UsageDate};

const DAY_MS: u64 = 86_400_000;

/// The namespace, account or agent type that an allowance limits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AllowanceHolder {
    /// All work in a namespace.
    Namespace(Name),
    /// An account's work in all namespaces.
    Account(UsageAccount),
    /// The agents of a type, by namespace and name. It has only limits on model calls.
    AgentType(Name, Name),
}

impl fmt::Display for AllowanceHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Namespace(name) => write!(f, "namespace:{name}"),
            Self::Account(account) => write!(f, "{account}"),
            Self::AgentType(namespace, name) => write!(f, "type:{namespace}/{name}"),
        }
    }
}

/// The limits of one holder. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AllowanceLimits {
    /// GPUs allocated at once.
    pub gpu: Option<MilliGpu>,
    /// CPU hours per month.
    pub cpu_hours: Option<f64>,
    /// GiB hours of memory per month.
    pub memory_gib_hours: Option<f64>,
    /// GPU hours per month.
    pub gpu_hours: Option<f64>,
    /// Model calls, with cost and tokens per month. These limits hold back calls, never work.
    #[serde(default, skip_serializing_if = "is_default")]
    pub models: ModelBudget,
}

impl AllowanceLimits {
    /// The monthly limits with their units, in the order of [`usage_hours`].
    pub(super) fn monthly(&self) -> [(Option<f64>, &'static str); 3] {
        [
            (self.cpu_hours, "CPU hours"),
            (self.memory_gib_hours, "GiB hours of memory"),
            (self.gpu_hours, "GPU hours"),
        ]
    }
}

/// Converts usage to CPU hours, GiB hours of memory and GPU hours.
pub fn usage_hours(amount: UsageAmount) -> [f64; 3] {
    [
        amount.cpu_us as f64 / 3.6e9,
        amount.memory_mib_ms as f64 / (1024.0 * 3.6e6),
        amount.milli_gpu_ms as f64 / 3.6e9,
    ]
}

/// An allowance, stored under `allowances/HOLDER`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AllowanceRecord {
    /// The limited namespace, account or agent type.
    pub holder: AllowanceHolder,
    /// The limits.
    pub limits: AllowanceLimits,
    /// The end of the month that counts. A timer advances it, which also wakes the waiting work.
    pub renews: TimeMs,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AllowanceTable {
    pub records: BTreeMap<AllowanceHolder, AllowanceRecord>,
    pub timers: BTreeSet<(TimeMs, AllowanceHolder)>,
}

/// The start of the next month in UTC.
pub(super) fn next_month(now: TimeMs) -> TimeMs {
    let month = UsageDate::of(now).month();
    let mut midnights = (1..=31).map(|days| TimeMs((now.0 / DAY_MS + days).saturating_mul(DAY_MS)));
    midnights
        .find(|at| UsageDate::of(*at).month() != month)
        .unwrap_or(TimeMs(u64::MAX))
}

impl State {
    /// Every allowance, namespaces first.
    pub fn allowances(&self) -> impl Iterator<Item = &AllowanceRecord> {
        self.allowances.records.values()
    }

    /// Whether any namespace or account has an allowance.
    pub fn has_allowances(&self) -> bool {
        !self.allowances.records.is_empty()
    }

    /// A holder's allowance.
    pub fn allowance(&self, holder: &AllowanceHolder) -> Option<&AllowanceRecord> {
        self.allowances.records.get(holder)
    }

    /// The usage that counts against an allowance this month.
    pub fn allowance_usage(&self, record: &AllowanceRecord) -> UsageAmount {
        let month = TimeMs(record.renews.0.saturating_sub(1));
        match &record.holder {
            AllowanceHolder::Namespace(name) => self.namespace_month_usage(name, month),
            AllowanceHolder::Account(account) => self.account_month_usage(account, month),
            AllowanceHolder::AgentType(..) => UsageAmount::default(),
        }
    }

    /// A monthly limit that is used up, with its unit. GPU hours limit only work that needs a GPU.
    pub fn spent_limit(
        &self,
        record: &AllowanceRecord,
        needs_gpu: bool,
    ) -> Option<(f64, &'static str)> {
        let used = usage_hours(self.allowance_usage(record));
        let limits = record.limits.monthly().into_iter().zip(used);
        limits
            .take(2 + usize::from(needs_gpu))
            .find_map(|((limit, unit), used)| Some((limit.filter(|limit| used >= *limit)?, unit)))
    }

    /// A holder as people know it, such as `namespace:team`, `token:ci` or `user:ada@example.com`.
    pub fn holder_name(&self, holder: &AllowanceHolder) -> String {
        if let AllowanceHolder::Account(UsageAccount::User(id)) = holder
            && let Some(user) = self.user(*id)
        {
            return format!("user:{}", user.name);
        }
        holder.to_string()
    }
}
