//! Namespaces on the wire.

use prism_types::{Bytes, MilliCpu, Name, TimeMs};

wire! {
    /// The quota of a namespace, whole; what is left out is not limited.
    #[request]
    pub struct Quota {
        /// Processor time that its tasks and sandboxes may be given at once.
        pub cpu: Option<MilliCpu>,
        /// Memory that they may be given at once.
        pub memory: Option<Bytes>,
        /// Disk that they may be given at once.
        pub disk: Option<Bytes>,
        /// Tasks that may run at once.
        pub instances: Option<u32>,
        /// Sandboxes that may live at once.
        pub sandboxes: Option<u32>,
    }

    /// A quota as answered; `null` is not limited.
    pub struct QuotaView {
        /// Processor time.
        pub cpu: Option<MilliCpu>,
        /// Memory.
        pub memory: Option<Bytes>,
        /// Disk.
        pub disk: Option<Bytes>,
        /// Tasks that run at once.
        pub instances: Option<u32>,
        /// Sandboxes that live at once.
        pub sandboxes: Option<u32>,
    }

    /// What is in use in a namespace.
    pub struct UsageView {
        /// Processor time that is given to tasks and sandboxes.
        pub cpu: MilliCpu,
        /// Memory.
        pub memory: Bytes,
        /// Disk; stopped sandboxes too, and snapshots where the quota limits it.
        pub disk: Bytes,
        /// Tasks that may run now.
        pub instances: u32,
        /// Sandboxes that are not over.
        pub sandboxes: u32,
        /// Jobs that are not over.
        pub jobs: u32,
    }

    /// What changes of a namespace's rule for keeping finished work. What is left out stays; `default` is as the cluster has it.
    #[request]
    pub struct RetentionChange {
        /// How long after its end, such as `90d`, or `forever`.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub keep: Option<String>,
        /// How many finished jobs, or `none` for no limit.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub keep_jobs: Option<String>,
        /// How much of their specs, results and files, such as `1Gi`, or `none`.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub keep_size: Option<String>,
    }

    /// What is kept of finished work; `null` is no limit.
    pub struct RetentionView {
        /// For how long, such as `30d`.
        pub keep: Option<String>,
        /// How many finished jobs.
        pub keep_jobs: Option<u32>,
        /// How much of their specs, results and files.
        pub keep_size: Option<Bytes>,
        /// How much of that all namespaces keep together, by the server's memory.
        pub keep_size_in_all: Option<Bytes>,
    }

    /// A namespace.
    pub struct NamespaceView {
        /// Its name.
        pub name: Name,
        /// What may be used at once.
        pub quota: QuotaView,
        /// What is.
        pub used: UsageView,
        /// What it keeps of finished work.
        pub retention: Option<RetentionView>,
        /// The finished jobs that it has.
        pub kept_jobs: Option<u64>,
        /// What they take.
        pub kept_size: Option<Bytes>,
        /// In the answer to a change: a sentence each about jobs that can no longer run, and sandboxes that the quota does not count.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub warnings: Option<Vec<String>>,
        /// When it was made; 0 for `default`, which is always there.
        pub created: TimeMs,
    }
}
