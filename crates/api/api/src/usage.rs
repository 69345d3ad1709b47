//! API types for usage totals and allowances.

use prism_types::{Name, TimeMs};

/// The properties by which usage can be grouped.
pub const USAGE_GROUPS: &[&str] = &["month", "namespace", "user", "node", "kind"];

wire! {
    /// The usage of one group. Properties that were not grouped by are `null`.
    pub struct UsageRow {
        /// The month in UTC, as `YYYY-MM`.
        pub month: Option<String>,
        /// The namespace of the work.
        pub namespace: Option<Name>,
        /// `user:NAME`, `token:NAME` or `unknown`.
        pub user: Option<String>,
        /// The supplying node. Also `null` for usage that is no longer stored by node.
        pub node: Option<Name>,
        /// `task`, `sandbox`, `workload`, `docker`, `vm` or `agent`.
        pub kind: Option<String>,
        /// Measured CPU time.
        pub cpu_hours: f64,
        /// Used memory multiplied by time.
        pub memory_gib_hours: f64,
        /// Allocated GPUs multiplied by time.
        pub gpu_hours: f64,
        /// Metered calls that were sent to a model server.
        #[serde(default)]
        pub model_calls: u64,
        /// Their input tokens.
        #[serde(default)]
        pub input_tokens: u64,
        /// Their output tokens.
        #[serde(default)]
        pub output_tokens: u64,
        /// The cost of those that have a price, in US dollars.
        #[serde(default)]
        pub cost_usd: f64,
        /// The calls whose model has no price.
        #[serde(default)]
        pub unpriced_calls: u64,
        /// The calls whose tokens are unknown.
        #[serde(default)]
        pub unmetered_calls: u64,
    }

    /// Request to change an allowance. Omitted limits are unchanged, and `none` removes one.
    #[request]
    #[derive(Default)]
    pub struct AllowanceUpdate {
        /// `namespace:NAME`, `user:NAME`, `token:NAME`, or `type:NAMESPACE/NAME` for an agent type, which takes only model limits.
        pub holder: String,
        /// GPUs allocated at once.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub gpu: Option<String>,
        /// CPU hours per month.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub cpu_hours: Option<String>,
        /// GiB hours of memory per month.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub memory_gib_hours: Option<String>,
        /// GPU hours per month.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub gpu_hours: Option<String>,
        /// US dollars of model calls per month.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub model_usd: Option<String>,
        /// Input and output tokens of model calls per month.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub model_tokens: Option<String>,
        /// Model calls per minute.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub model_rate: Option<String>,
    }

    /// An amount and its limit.
    #[derive(Default)]
    pub struct LimitedAmount {
        /// The amount used.
        pub used: f64,
        /// `null` means unlimited.
        pub limit: Option<f64>,
    }

    /// The GPU quota and monthly allowance of a namespace, user, token or agent type.
    pub struct AllowanceView {
        /// `namespace:NAME`, `user:NAME`, `token:NAME` or `type:NAMESPACE/NAME`.
        pub holder: String,
        /// GPUs allocated now.
        pub gpu: LimitedAmount,
        /// CPU hours this month.
        pub cpu_hours: LimitedAmount,
        /// GiB hours of memory this month.
        pub memory_gib_hours: LimitedAmount,
        /// GPU hours this month.
        pub gpu_hours: LimitedAmount,
        /// Whether a monthly limit is used up.
        pub exhausted: bool,
        /// The start of the next month in UTC.
        pub renews: TimeMs,
        /// US dollars of model calls this month, without the calls whose cost is unknown.
        #[serde(default)]
        pub model_usd: LimitedAmount,
        /// Input and output tokens of model calls this month.
        #[serde(default)]
        pub model_tokens: LimitedAmount,
        /// The limit on model calls per minute.
        pub model_rate: Option<u32>,
        /// The model calls this month whose cost is unknown, because they are unpriced or unmetered.
        #[serde(default)]
        pub unknown_cost_calls: u64,
    }
}

impl UsageRow {
    /// The value of one of the [`USAGE_GROUPS`].
    pub fn group(&self, name: &str) -> Option<&str> {
        match name {
            "month" => self.month.as_deref(),
            "namespace" => self.namespace.as_ref().map(Name::as_str),
            "user" => self.user.as_deref(),
            "node" => self.node.as_ref().map(Name::as_str),
            "kind" => self.kind.as_deref(),
            _ => None,
        }
    }
}

impl std::fmt::Display for LimitedAmount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", (self.used * 1e3).round() / 1e3)?;
        self.limit.map_or(Ok(()), |limit| write!(f, " of {limit}"))
    }
}
