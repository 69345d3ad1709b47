//! Periodically checks etcd for availability, alarms and versions with known bugs.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::client::Client;
use crate::engine::{Engine, FeedMode};
use crate::error::{CallError, OpenError, RejectionKind};
use crate::feed;
use crate::json::{Alarms, Header, Version};
use crate::mirror::SET_BACK;

/// How often the mirror is compared with etcd.
const COMPARE: Duration = Duration::from_secs(2);
/// How often alarms and versions are looked at.
const LOOK: Duration = Duration::from_secs(30);

/// So many times in a row etcd has to be behind the mirror: a member that was paused may answer once with old data.
const BEHIND_MAX: u32 = 3;

/// How etcd is, as far as is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Whether it answered when it was asked last.
    pub reachable: bool,
    /// The version of the member that answered last.
    pub version: String,
    /// What people should know: alarms, faults of its version, why it does not answer.
    pub warnings: Vec<String>,
}

/// `3.4.23` as numbers.
fn parse(version: &str) -> Option<(u32, u32, u32)> {
    let mut parts = version.split(['.', '-']).map(str::parse);
    let mut next = || parts.next()?.ok();
    Some((next()?, next()?, next()?))
}

/// What is wrong with a version.
pub fn faults(version: &str) -> Vec<String> {
    let mut found = Vec::new();
    let Some(is) = parse(version) else {
        return vec![format!(
            "etcd reports the unrecognized version {version:?}, so Prism cannot check it for known bugs"
        )];
    };
    if ((3, 5, 0)..=(3, 5, 2)).contains(&is) {
        found.push(format!(
            "etcd {version} can lose writes and leave members inconsistent after a \
             crash under load (etcd issue 13766); upgrade to the latest 3.5 or newer"
        ));
    }
    let stale = [
        (3, 4, 20)..(3, 4, 42),
        (3, 5, 0)..(3, 5, 28),
        (3, 6, 0)..(3, 6, 9),
    ];
    if stale.iter().any(|bad| bad.contains(&is)) {
        found.push(format!(
            "etcd {version} can return stale reads after a member was paused (etcd \
             issue 20418): followers may show old state, but commits are not affected; \
             upgrade to 3.4.42, 3.5.28, 3.6.9 or newer"
        ));
    }
    found
}

/// The version of the member that answers.
pub(crate) async fn version(client: &Client) -> Result<String, CallError> {
    let found: Version = client
        .ask("/version", Bytes::new(), client.timeout * 2)
        .await?;
    Ok(found.etcdserver)
}

/// Whether a version is one to begin with.
pub fn usable(found: &str) -> Result<(), OpenError> {
    match parse(found) {
        Some(version) if version < (3, 4, 0) => Err(OpenError::TooOld {
            found: found.to_owned(),
        }),
        _ => Ok(()),
    }
}

async fn alarms(client: &Client) -> Vec<String> {
    let asked = client
        .call::<Alarms>("/v3/maintenance/alarm", Bytes::from_static(b"{}"))
        .await;
    // Who may not ask hears of an alarm from what it refuses.
    let found = asked.unwrap_or_default().alarms;
    let advice = |name: &str| {
        match name {
        "NOSPACE" => format!(
            "etcd raised the NOSPACE alarm and rejects writes; {}",
            CallError::Not(RejectionKind::NoSpace, String::new()).advice()
        ),
        "CORRUPT" => "etcd raised the CORRUPT alarm because its members are inconsistent; stop writing and restore the corrupt member".to_owned(),
        other => format!("etcd raised the {other} alarm"),
    }
    };
    let mut said: Vec<String> = found.iter().map(|a| advice(&a.alarm)).collect();
    said.dedup();
    said
}

/// Looks until the store is closed.
pub(crate) async fn run(engine: Arc<Engine>) {
    let mut looked: Option<Instant> = None;
    let mut compacted = (Instant::now(), 0);
    let mut behind = 0;
    loop {
        let compared = compare(&engine).await;
        behind = if matches!(compared, Ok(false)) {
            behind + 1
        } else {
            0
        };
        if behind >= BEHIND_MAX {
            return engine
                .mirror
                .stop(format!("etcd has lost data: {SET_BACK}"));
        }
        let unreachable = compared.err();
        let due = looked.is_none_or(|at| at.elapsed() >= LOOK);
        if due || unreachable.is_some() == engine.health().reachable {
            look(&engine, unreachable).await;
            looked = Some(Instant::now());
        }
        forget(&engine, &mut compacted).await;
        tokio::time::sleep(COMPARE).await;
    }
}

/// Looks whether the mirror is where etcd is; a watch that is silently dead shows here. Answers whether etcd has all that the mirror has.
async fn compare(engine: &Engine) -> Result<bool, CallError> {
    let before = engine.mirror.version();
    let version = feed::look(engine).await?;
    let reached = engine.mirror.reached(version);
    let in_time = tokio::time::timeout(engine.config.timeout, reached)
        .await
        .is_ok();
    let stands = engine.mirror.version() == before;
    if !in_time && stands && *engine.mode.borrow() == FeedMode::Follow {
        engine.poke.notify_one();
    }
    Ok(version >= before)
}

async fn look(engine: &Engine, unreachable: Option<CallError>) {
    let mut health = Health {
        reachable: unreachable.is_none(),
        ..Health::default()
    };
    match unreachable {
        Some(fault) => {
            health.version = engine.health().version;
            health
                .warnings
                .push(format!("etcd does not answer: {fault}; {}", fault.advice()));
        }
        None => {
            health.version = version(&engine.client).await.unwrap_or_default();
            health.warnings = faults(&health.version);
            health.warnings.extend(alarms(&engine.client).await);
        }
    }
    let before = engine.health();
    for warning in &health.warnings {
        if !before.warnings.contains(warning) {
            tracing::warn!("{warning}");
        }
    }
    *engine.health.lock().unwrap_or_else(PoisonError::into_inner) = health;
}

/// Drops etcd's history of before the last time.
async fn forget(engine: &Engine, (at, revision): &mut (Instant, i64)) {
    let Some(every) = engine.config.compact_every else {
        return;
    };
    if at.elapsed() < every {
        return;
    }
    let before = std::mem::replace(revision, engine.mirror.etcd());
    *at = Instant::now();
    if before == 0 || engine.held().is_none() {
        return;
    }
    #[derive(Debug, Default, serde::Deserialize)]
    struct CompactResponse {
        #[serde(default, rename = "header")]
        _header: Header,
    }
    let body = Bytes::from(format!("{{\"revision\":\"{before}\"}}"));
    match engine
        .client
        .call::<CompactResponse>("/v3/kv/compaction", body)
        .await
    {
        Ok(_) => tracing::debug!(before, "compacted the etcd history"),
        // Somebody else did.
        Err(fault) if fault.kind() == Some(RejectionKind::Compacted) => {}
        Err(fault) => {
            tracing::warn!(%fault, "cannot compact the etcd history; it will grow until compaction succeeds")
        }
    }
}

impl Engine {
    pub(crate) fn health(&self) -> Health {
        self.health
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}
