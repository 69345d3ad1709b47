//! Reads the counters of this node's runs for the usage ledger.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prism_driver::Usage;
use prism_fs::{AtomicWrite, Durability};
use prism_lifecycle::{Input, ObservedRun, SavedInstance};
use prism_protocol::NodeError;
use prism_spec::KindSpec;
use prism_types::metering::{MeterReading, MeteredRun};
use prism_types::{InstanceId, TimeMs};

use crate::instances::usage::{UsageReading, UsageSource, read_usages, running_since};
use crate::session::{WorkerShared, now};

const READ_WAIT: Duration = Duration::from_secs(2);
/// Limits the readings that wait for a leader.
const RETAINED_MAX: usize = 8_192;
/// Exits within this time share one write.
const SAVE_DELAY: Duration = Duration::from_millis(200);

/// Keeps the last readings of instances' runs until a leader has recorded them.
#[derive(Debug)]
pub struct RunMeter {
    retained: Mutex<BTreeMap<MeteredRun, MeterReading>>,
    /// Locked during a write.
    file: Mutex<PathBuf>,
    is_save_pending: AtomicBool,
    /// A busy node resumes at these positions, so that every run is read eventually.
    next_task: AtomicUsize,
    next_instance: AtomicUsize,
}

impl RunMeter {
    /// Loads the readings that an earlier worker saved.
    pub fn open(data_dir: &Path) -> Arc<Self> {
        let file = data_dir.join("usage.json");
        // The file is not synced, so a power loss may damage it.
        let bytes = std::fs::read(&file).unwrap_or_default();
        let saved: Vec<MeterReading> = serde_json::from_slice(&bytes).unwrap_or_default();
        Arc::new(Self {
            retained: Mutex::new(saved.into_iter().map(|it| (it.run, it)).collect()),
            file: Mutex::new(file),
            is_save_pending: AtomicBool::new(false),
            next_task: AtomicUsize::new(0),
            next_instance: AtomicUsize::new(0),
        })
    }

    /// The retained readings of finished runs.
    pub fn final_readings(&self) -> Vec<MeterReading> {
        let retained = self.retained.lock();
        retained
            .values()
            .filter(|it| it.is_final)
            .copied()
            .collect()
    }

    /// Merges a reading with the earlier ones of its run.
    pub fn retain(self: &Arc<Self>, mut reading: MeterReading) {
        let mut retained = self.retained.lock();
        if let Some(earlier) = retained.get(&reading.run) {
            reading.wall = reading.wall.max(earlier.wall);
            reading.cpu_us = reading.cpu_us.max(earlier.cpu_us);
            reading.memory = reading.memory.max(earlier.memory);
            reading.is_final |= earlier.is_final;
        }
        retained.insert(reading.run, reading);
        if retained.len() > RETAINED_MAX {
            retained.pop_first();
        }
        drop(retained);
        if reading.is_final {
            self.save_soon();
        }
    }

    /// Discards recorded readings. Blocks until they cannot return after a restart.
    pub fn forget(&self, runs: &[MeteredRun]) -> std::io::Result<()> {
        for run in runs {
            self.retained.lock().remove(run);
        }
        self.save(Durability::Full)
    }

    fn save_soon(self: &Arc<Self>) {
        if self.is_save_pending.swap(true, Ordering::SeqCst) {
            return;
        }
        let meter = Arc::clone(self);
        prism_spawn::task(async move {
            tokio::time::sleep(SAVE_DELAY).await;
            meter.is_save_pending.store(false, Ordering::SeqCst);
            if let Ok(Err(error)) =
                prism_spawn::blocking(move || meter.save(Durability::None)).await
            {
                tracing::warn!(%error, "cannot save the usage of finished instances");
            }
        });
    }

    fn save(&self, durability: Durability) -> std::io::Result<()> {
        let file = self.file.lock();
        let readings = Vec::from_iter(self.retained.lock().values().copied());
        AtomicWrite::new(&file)
            .durability(durability)
            .write(&serde_json::to_vec(&readings)?)
    }
}

fn live_reading(run: MeteredRun, started: TimeMs, usage: Usage) -> MeterReading {
    MeterReading {
        run,
        wall: now().since(started),
        cpu_us: usage.cpu_us,
        memory: usage.memory,
        is_final: false,
    }
}

/// Reads instances in order until the time runs out.
async fn read_instances(
    shared: &WorkerShared,
    ids: impl Iterator<Item = InstanceId>,
) -> Vec<MeterReading> {
    let mut readings = Vec::new();
    let sources = ids.filter_map(|id| UsageSource::find(shared, id));
    read_usages(sources, READ_WAIT, |source, reading| {
        let usage = match reading {
            UsageReading::Measured(usage) => usage,
            // GPU time needs only the duration.
            UsageReading::Unsupported => Usage::default(),
            UsageReading::Failed => return,
        };
        let (id, started) = (source.id, source.started);
        readings.push(live_reading(
            MeteredRun::Instance { id, started },
            started,
            usage,
        ));
    })
    .await;
    readings
}

/// Docker and libvirt discard a run's counters when it exits.
fn discards_counters(record: &SavedInstance) -> bool {
    matches!(record.spec.kind, KindSpec::Docker(_) | KindSpec::Vm(_))
}

/// Notes the starts and exits in an input of the instance manager.
pub(crate) fn observe(shared: &Arc<WorkerShared>, input: &Input) {
    let observe_run = |id: InstanceId, run: &ObservedRun| match run {
        ObservedRun::Exited(report) => {
            let run = MeteredRun::Instance {
                id,
                started: report.started,
            };
            shared.run_meter.retain(MeterReading::at_exit(run, report));
        }
        ObservedRun::Running { since } => {
            if shared
                .table
                .get(id)
                .is_some_and(|it| discards_counters(&it))
            {
                prism_spawn::task(follow(Arc::downgrade(shared), id, *since));
            }
        }
    };
    match input {
        Input::Observed { id, run } => observe_run(*id, run),
        Input::DriverRecovered { runs, .. } => {
            for (id, run) in runs {
                observe_run(*id, run);
            }
        }
        _ => {}
    }
}

/// Reads a run often enough that its exit loses at most a second, or 2% of its duration.
async fn follow(shared: Weak<WorkerShared>, id: InstanceId, started: TimeMs) {
    loop {
        let pause = (now().since(started).0 / 50).clamp(1_000, 60_000);
        tokio::time::sleep(Duration::from_millis(pause)).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        match shared.table.get(id) {
            Some(record) if running_since(&record) == Some(started) => {
                retain_counters(&shared, &record).await
            }
            _ => return,
        }
    }
}

/// Keeps the current counters of a run whose exit report will lack them.
pub(crate) async fn retain_counters(shared: &WorkerShared, record: &SavedInstance) {
    if discards_counters(record)
        && let Some(reading) = read_instances(shared, std::iter::once(record.id))
            .await
            .pop()
    {
        shared.run_meter.retain(reading);
    }
}

fn resume_at<T>(mut runs: Vec<T>, position: &AtomicUsize) -> std::vec::IntoIter<T> {
    let first = position.load(Ordering::Relaxed) % runs.len().max(1);
    runs.rotate_left(first);
    runs.into_iter()
}

fn read_tasks(shared: &WorkerShared) -> Vec<MeterReading> {
    let (began, mut readings) = (Instant::now(), Vec::new());
    if shared.live.lock().is_empty() {
        return readings;
    }
    let runs = shared.runtime.observe().unwrap_or_default();
    let position = &shared.run_meter.next_task;
    for run in resume_at(runs, position).take_while(|_| began.elapsed() < READ_WAIT) {
        position.fetch_add(1, Ordering::Relaxed);
        if run.pid != 0
            && let Some(task) = run.id.as_task()
            && let Ok(usage) = shared.runtime.usage(&run.id)
        {
            readings.push(live_reading(MeteredRun::Task(task), run.started, usage));
        }
    }
    readings
}

/// Returns the readings of active runs, followed by the final ones.
pub(crate) async fn read_all(shared: &Arc<WorkerShared>) -> Result<Vec<MeterReading>, NodeError> {
    let owned = Arc::clone(shared);
    let mut readings = prism_spawn::blocking(move || read_tasks(&owned))
        .await
        .unwrap_or_default();
    let meter = &shared.run_meter;
    let running = shared.table.select(|it| it.is_running().then_some(it.id));
    let ids = resume_at(running, &meter.next_instance).inspect(|_| {
        meter.next_instance.fetch_add(1, Ordering::Relaxed);
    });
    readings.extend(read_instances(shared, ids).await);
    readings.extend(meter.final_readings());
    Ok(readings)
}
