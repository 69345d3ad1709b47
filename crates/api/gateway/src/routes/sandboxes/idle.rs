//! Pauses the sandboxes that have `pause.idle` and are unused, and releases their memory. Requests and
//! this loop take turns on each sandbox, so no request finds it paused after waking it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prism_protocol::rpc;
use prism_state::{Command, InstanceCommand, InstanceRecord, State};
use prism_types::{Bytes, ConditionKind, InstanceId, InstanceState};

use super::idle_clock::{IdleClock, POLL_INTERVAL_MIN};
use super::pause::await_report;
use crate::handler::api_error::ApiResult;
use crate::service::{App, Handler, LeaderService, TermState};

/// Maximum number of sandboxes that are checked at once.
const CONCURRENCY: usize = 16;
/// Bounds the delay that one slow node causes for the other sandboxes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(90);
/// Allows for the kernel's own memory, such as page tables, which the node's reading omits.
const KERNEL_MEMORY_MIB: u64 = 2;

/// The routes of sandboxes, and the loop that pauses idle ones.
#[derive(Debug)]
pub(crate) struct SandboxRoutes;

impl LeaderService for SandboxRoutes {
    fn handlers(&self) -> &'static [Handler] {
        super::handlers::HANDLERS
    }

    fn add_state(self: Arc<Self>, term: &mut TermState<'_>) {
        term.insert(Arc::new(IdleSandboxes::default()));
    }

    fn run(&self, app: Arc<App>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let key = ConditionKind::ClusterMaintenance.of("idle sandboxes");
            let mut runner = app.control.runner(key).every(POLL_INTERVAL_MIN);
            loop {
                runner.pause().await;
                runner.round_infallible(check_all(&app)).await;
            }
        })
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct SandboxUse {
    clock: IdleClock,
    /// A request has asked for the sandbox, which resumes even if that request stops waiting.
    is_wanted: bool,
    /// The memory of the current pause has been measured and released.
    has_released: bool,
}

#[derive(Debug, Default)]
struct IdleSandboxes(Mutex<HashMap<InstanceId, SandboxUse>>);

fn with_use<T>(app: &App, id: InstanceId, change: impl FnOnce(&mut SandboxUse) -> T) -> T {
    change(app.state::<IdleSandboxes>().0.lock().entry(id).or_default())
}

/// Restarts the idle time. The caller has the sandbox's turn.
pub(super) fn record_request(app: &App, id: InstanceId, is_wanted: bool) {
    with_use(app, id, |it| {
        *it = SandboxUse {
            is_wanted,
            ..SandboxUse::default()
        };
    });
}

fn idle_time(sandbox: &InstanceRecord) -> Duration {
    Duration::from_millis(sandbox.spec.pause.idle.map_or(0, |time| time.0))
}

async fn check_all(app: &App) {
    let list = |s: &State| {
        let all = s.sandboxes_pausing_when_idle();
        Vec::from_iter(all.map(|it| (it.id, idle_time(it), it.is_paused())))
    };
    let (mut due, now) = (app.control.read(list).await, Instant::now());
    let ids: HashSet<InstanceId> = due.iter().map(|(id, ..)| *id).collect();
    app.state::<IdleSandboxes>()
        .0
        .lock()
        .retain(|id, _| ids.contains(id));
    due.retain(|(id, idle, is_paused)| {
        with_use(app, *id, |it| match is_paused {
            true => !it.has_released,
            false => it.clock.is_due(*idle, now),
        })
    });
    let checks =
        futures::stream::iter(due).for_each_concurrent(CONCURRENCY, |(id, ..)| async move {
            // A sandbox may stop, or its node may disconnect, at any time. The next round tries again.
            if let Ok(Err(error)) = tokio::time::timeout(CHECK_TIMEOUT, check(app, id)).await {
                tracing::debug!(sandbox = %id, ?error, "cannot check an idle sandbox");
            }
        });
    checks.await;
}

async fn check(app: &App, id: InstanceId) -> ApiResult<()> {
    // A request that holds the turn is using the sandbox, and may wait long for capacity.
    let turn = app.locks.turn(super::pause::lock_key(id));
    let Ok(_turn) = tokio::time::timeout(POLL_INTERVAL_MIN / 10, turn).await else {
        return Ok(());
    };
    let read = |s: &State| {
        s.sandbox(id)
            .map(|it| (it.clone(), s.released_by(it).is_some()))
    };
    let found = app.control.read(read).await;
    let found = found.filter(|(it, _)| it.state == InstanceState::Running && !it.pausing);
    let Some((sandbox, lacks_memory)) = found else {
        return Ok(());
    };
    let Some(node) = sandbox.node.and_then(|node| app.control.node(node)) else {
        return Ok(());
    };
    let is_wanted = sandbox.is_waking() || with_use(app, id, |it| it.is_wanted);
    if lacks_memory && (is_wanted || !sandbox.is_paused()) {
        with_use(app, id, |it| it.is_wanted = sandbox.is_paused());
        let command = Command::Instance(InstanceCommand::RestoreSandboxMemory { id });
        app.control.propose(command, None).await?;
    } else if is_wanted {
        node.call(rpc::SetPaused(id, false)).await?;
        await_report(app, id, false).await?;
        record_request(app, id, false);
    } else if sandbox.is_paused() {
        if !sandbox.spec.is_guest() {
            let (reading, ..) = node.call(rpc::MeasureInstance(id)).await?;
            let held = Bytes::mib(reading.memory.div_ceil(1 << 20) + KERNEL_MEMORY_MIB);
            let command = Command::Instance(InstanceCommand::ReleaseSandboxMemory { id, held });
            app.control.propose(command, None).await?;
        }
        with_use(app, id, |it| it.has_released = true);
    } else {
        let cpu = node.call(rpc::UnusedSandboxCpu { sandbox: id }).await;
        let cpu = cpu.ok().flatten().map(Duration::from_micros);
        if with_use(app, id, |it| it.clock.observe(cpu, Instant::now())) >= idle_time(&sandbox) {
            record_request(app, id, false);
            node.call(rpc::SetPaused(id, true)).await?;
            await_report(app, id, true).await?;
        }
    }
    Ok(())
}
