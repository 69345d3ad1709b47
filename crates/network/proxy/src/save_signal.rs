//! Paces the saves of a file that is rewritten whole, so that they take the same share of the time
//! at any size.

use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// How much longer a routine change may wait for each entry of the file.
const DELAY_PER_ENTRY: Duration = Duration::from_micros(250);

/// Signals unsaved changes to the task that saves them.
#[derive(Default)]
pub(crate) struct SaveSignal {
    changed: Notify,
    urgent: Notify,
}

impl SaveSignal {
    /// Signals a change whose delay must not grow with the file.
    pub(crate) fn notify_urgent(&self) {
        self.urgent.notify_one();
        self.changed.notify_one();
    }

    /// Signals a change that comes with each replica.
    pub(crate) fn notify_routine(&self) {
        self.changed.notify_one();
    }

    /// Waits for a change, then for `delay`, and then longer if the file is large.
    pub(crate) async fn until_due(&self, delay: Duration, entries: impl FnOnce() -> usize) {
        self.changed.notified().await;
        sleep(delay).await;
        let _routine = timeout(routine_delay(entries()), self.urgent.notified()).await;
    }
}

fn routine_delay(entries: usize) -> Duration {
    DELAY_PER_ENTRY * u32::try_from(entries).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often each of `count` entries is written, if they arrive five milliseconds apart.
    fn writes_per_entry(count: usize) -> usize {
        let (mut entries, mut written) = (0, 0);
        while entries < count {
            let wait = Duration::from_millis(100) + routine_delay(entries);
            entries += wait.as_millis() as usize / 5;
            written += entries;
        }
        written / entries
    }

    #[test]
    fn an_entry_is_rewritten_a_bounded_number_of_times() {
        let writes = [1_000, 20_000].map(writes_per_entry);
        assert!(writes.iter().all(|count| *count <= 21), "{writes:?}");
    }

    #[tokio::test]
    async fn an_urgent_change_does_not_wait_for_a_large_file() {
        let signal = SaveSignal::default();
        signal.notify_urgent();
        let due = signal.until_due(Duration::ZERO, || usize::MAX);
        timeout(Duration::from_secs(60), due).await.unwrap();
    }
}
