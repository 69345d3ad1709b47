//! Background load for crash tests. A thread creates jobs, files and programs and records them in the oracle.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::http::Api;
use crate::oracle::Oracle;

use super::Random;

/// Limits for one round of load.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Number of tasks in the first job.
    pub tasks: u64,
    /// Number of small jobs submitted after the first.
    pub jobs: u64,
    /// The sandbox to write files to, if any.
    pub sandbox: Option<usize>,
}

/// Results of one round of load.
#[derive(Clone, Debug, Default)]
pub struct LoadStats {
    /// IDs of the acknowledged jobs.
    pub ids: Vec<String>,
    /// Number of successful requests.
    pub succeeded: u64,
    /// Number of failed requests.
    pub failed: u64,
}

impl LoadStats {
    fn record<T>(&mut self, result: anyhow::Result<T>) -> Option<T> {
        match &result {
            Ok(_) => self.succeeded += 1,
            Err(_) => self.failed += 1,
        }
        result.ok()
    }
}

impl Load {
    /// Runs until the round is complete, `stop` is set or a request fails.
    pub fn run(
        self,
        oracle: &mut Oracle,
        api: &Api,
        random: &mut Random,
        stop: &AtomicBool,
    ) -> LoadStats {
        let mut stats = LoadStats::default();
        let first = stats.record(oracle.submit(api, self.tasks));
        stats.ids.extend(first);
        for _ in 0..self.jobs {
            if stop.load(Ordering::Relaxed) || stats.failed > 0 {
                break;
            }
            let tasks = 1 + random.below(30);
            let job = stats.record(oracle.submit(api, tasks));
            stats.ids.extend(job);
            if let Some(sandbox) = self.sandbox
                && random.below(2) == 0
            {
                let size = usize::try_from(random.below(9_000)).unwrap_or(1);
                let content = vec![b'a' + random.next_u64() as u8 % 26; size];
                stats.record(oracle.write_file(api, sandbox, &content));
            }
        }
        stats
    }
}
