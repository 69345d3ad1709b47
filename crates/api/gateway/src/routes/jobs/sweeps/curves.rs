//! Reads training curves from the standard output of beams, because the state keeps only the latest
//! metric. Each request continues where the previous one stopped.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use prism_api::BeamCurve;
use prism_protocol::{LogOf, Stream, rpc};
use prism_state::{State, TaskView};
use prism_types::{JobId, TaskRef};
use tokio::time::timeout;

use super::SweepCaches;
use super::curve::Curve;
use crate::app::App;

const CHUNK_BYTES: usize = 64 << 10;
/// How long one output is read, even after the request has been answered.
const READ_LIMIT: Duration = Duration::from_secs(30);

/// The curve of one attempt, shared by all requests.
#[derive(Debug)]
pub(super) struct CurveReader {
    reading: Arc<tokio::sync::Mutex<()>>,
    curve: Mutex<Curve>,
}

impl CurveReader {
    fn curve(&self) -> MutexGuard<'_, Curve> {
        self.curve.lock()
    }
}

/// The curves of `beams`, as far as they can be read within `wait`.
pub(super) async fn read(
    app: &Arc<App>,
    job: JobId,
    beams: &BTreeSet<u32>,
    metric: &str,
    wait: Duration,
) -> Vec<BeamCurve> {
    let find = |state: &State| -> Vec<TaskView> {
        beams
            .iter()
            .filter_map(|index| state.task(job, *index))
            .collect()
    };
    let spec = app.control.read(|s| s.job(job).map(|it| it.spec().clone()));
    let Some(scanner) = spec.await.map(|spec| spec.metric_scanner(metric)) else {
        return Vec::new();
    };
    let mut reads = Vec::new();
    for beam in app.control.read(find).await {
        reads.push(read_one(app, job, beam, &scanner, wait));
    }
    join_all(reads).await
}

async fn read_one(
    app: &Arc<App>,
    job: JobId,
    beam: TaskView,
    scanner: &prism_spec::MetricScanner,
    wait: Duration,
) -> BeamCurve {
    let (index, running) = (beam.index, !beam.state.is_final());
    let task = TaskRef {
        job,
        index,
        attempt: beam.attempt,
    };
    let cache = &app.state::<SweepCaches>().curves;
    let reader = cache.get(&task).unwrap_or_else(|| {
        let reader = Arc::new(CurveReader {
            reading: Arc::default(),
            curve: Mutex::new(Curve::new(scanner.clone())),
        });
        cache.insert(task, Arc::clone(&reader), 1);
        reader
    });
    let update = catch_up(Arc::clone(app), Arc::clone(&reader), task, beam);
    let reading = Arc::clone(&reader.reading);
    let update = async move {
        let guard = reading.lock_owned().await;
        let background = prism_spawn::task(async move {
            let _guard = guard;
            timeout(READ_LIMIT, update).await.ok().flatten()
        });
        background.await.ok().flatten()
    };
    let is_current = timeout(wait, update).await.ok().flatten().is_some();
    let curve = reader.curve();
    let (steps, values) = curve.points.iter().copied().unzip();
    BeamCurve {
        index,
        running,
        partial: curve.has_gap || !is_current,
        steps,
        values,
    }
}

/// Scans the output that is new. Returns `None` if the node cannot supply it.
async fn catch_up(
    app: Arc<App>,
    reader: Arc<CurveReader>,
    task: TaskRef,
    beam: TaskView,
) -> Option<()> {
    if reader.curve().is_finished {
        return Some(());
    }
    let node = app
        .control
        .node(crate::routes::jobs::log_location::holder(&app, task).await?)?;
    loop {
        let offset = reader.curve().offset;
        let chunk = node.call(rpc::Output {
            of: LogOf::Task(task),
            stream: Stream::Stdout,
            offset,
            max: CHUNK_BYTES,
            wait: None,
        });
        let chunk = chunk.await.ok()?;
        if chunk.data.is_empty() {
            break;
        }
        let is_last = chunk.end;
        let _scanning = app.state::<SweepCaches>().scanning.lock().await;
        let reader = Arc::clone(&reader);
        let scan = move || reader.curve().feed(chunk.offset, &chunk.data);
        prism_spawn::blocking(scan).await.ok()?;
        if is_last {
            break;
        }
    }
    if beam.state.is_final() {
        reader.curve().finish();
    }
    Some(())
}
