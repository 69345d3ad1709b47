//! Handlers for `/cluster/keys`: step-by-step rotation of gossip encryption keys. Also defines the
//! API's view of gossip membership.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::Response;
use prism_api::{GossipHolderView, GossipKeyInstall, GossipKeyView, GossipKeysView, Op};
use prism_state::{Command, GossipRecord, State};
use prism_store::BoxFuture;
use prism_types::{Name, NodeId, Reason, Rejection};

use crate::answer;
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;

/// How long a change waits for all servers to say that they have followed it.
const FOLLOW: Duration = Duration::from_secs(8);
/// How often they are asked.
const AGAIN: Duration = Duration::from_millis(200);

/// The name of a key.
pub type KeyName = [u8; 4];

/// What gossip says of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HintState {
    /// It answers.
    Alive,
    /// It did not answer, and may yet.
    Suspect,
    /// It is not heard of any more.
    Failed,
    /// It said that it goes.
    Left,
}

/// A server as gossip has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipHint {
    /// The node.
    pub id: NodeId,
    /// What is said of it.
    pub state: HintState,
    /// How long it takes to answer, if that is known.
    pub round_trip: Option<Duration>,
    /// Why it is not taken out by rule, if it is gone.
    pub stays: Option<String>,
}

/// What has gone through gossip since this server started, and what it is sealed with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GossipStats {
    /// Its keys; the first seals.
    pub keys: Vec<KeyName>,
    /// Datagrams that the network took, and their bytes.
    pub sent: (u64, u64),
    /// Datagrams that came, the refused ones too, and their bytes.
    pub received: (u64, u64),
    /// Datagrams that the network did not take.
    pub unsent: u64,
    /// Refused ones, by reason.
    pub refused: Vec<(&'static str, u64)>,
    /// Times that this server was held up, and so accused nobody.
    pub held_up: u64,
    /// Times that it was said to be down, and said that it is not.
    pub refuted: u64,
}

/// A change of the keys.
#[derive(Clone, Debug)]
pub enum KeyChange {
    /// Another key, which seals nothing yet; a new one if none is given.
    Install(Option<String>),
    /// This one seals.
    Use(KeyName),
    /// This one is forgotten.
    Remove(KeyName),
}

/// Gossip, as far as the API has to do with it.
pub trait Gossip: Send + Sync + fmt::Debug {
    /// What is said of the servers now, the own one included.
    fn hints(&self) -> BoxFuture<'_, Vec<GossipHint>>;

    /// What has gone through it; `None` while it does not run.
    fn traffic(&self) -> BoxFuture<'_, Option<GossipStats>>;

    /// Which keys each server has, by its own word now; those that do not answer are left out.
    fn report(&self) -> BoxFuture<'_, Vec<(NodeId, Vec<KeyName>)>>;

    /// The record after a change.
    ///
    /// # Errors
    /// When the change makes no sense.
    fn changed(&self, now: &GossipRecord, change: KeyChange) -> Result<GossipRecord, Rejection>;
}

/// A key's name as people see it.
pub(crate) fn key_text(name: &KeyName) -> String {
    name.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Parses a key's name of eight hexadecimal digits.
pub fn parse(given: &str) -> Option<KeyName> {
    let fits = given.len() == 8 && given.bytes().all(|b| b.is_ascii_hexdigit());
    let number = u32::from_str_radix(given, 16).ok().filter(|_| fits)?;
    Some(number.to_be_bytes())
}

/// Gossip and its record, where there are any.
async fn there(app: &App) -> ApiResult<(Arc<dyn Gossip>, GossipRecord)> {
    let gossip = app.config.gossip.clone();
    let record = app.control.read(|s| s.gossip().cloned()).await;
    match (gossip, record) {
        (Some(gossip), Some(record)) => Ok((gossip, record)),
        _ => Err(ApiError::new(
            Reason::Unsupported,
            "gossip is not running: this server was started without --serf, or has only just become the leader",
        )),
    }
}

/// Every server with the keys that it says it has.
type KeyHolders = Vec<(NodeId, Option<Name>, Option<Vec<KeyName>>)>;

async fn holders(app: &App, gossip: &dyn Gossip) -> KeyHolders {
    let report = gossip.report().await;
    let with = |s: &State| -> KeyHolders {
        let named = s.servers().map(|r| {
            let keys = report.iter().find(|(id, _)| *id == r.id);
            let name = s.member(r.id).map(|m| m.name.clone());
            (r.id, name, keys.map(|(_, keys)| keys.clone()))
        });
        named.collect()
    };
    app.control.read(with).await
}

/// Describes the keys and the servers that have them.
pub fn view(record: &GossipRecord, holders: KeyHolders) -> GossipKeysView {
    let key = |(at, id): (usize, &KeyName)| {
        let has = |keys: &Option<Vec<KeyName>>| keys.as_ref().is_some_and(|k| k.contains(id));
        let have = holders.iter().filter(|(_, _, keys)| has(keys)).count();
        GossipKeyView {
            id: key_text(id),
            primary: at == 0,
            have: u32::try_from(have).unwrap_or(u32::MAX),
        }
    };
    GossipKeysView {
        revision: record.revision,
        keys: record.keys.iter().enumerate().map(key).collect(),
        servers: holders
            .into_iter()
            .map(|(id, name, keys)| GossipHolderView {
                id,
                name,
                keys: keys.map(|keys| keys.iter().map(key_text).collect()),
            })
            .collect(),
    }
}

/// The servers of which something is not so, by their names.
pub fn lacking(holders: &KeyHolders, fine: impl Fn(&[KeyName]) -> bool) -> Vec<String> {
    let bad = holders
        .iter()
        .filter(|(_, _, keys)| !keys.as_ref().is_some_and(|keys| fine(keys)));
    let name = |(id, name, keys): &(NodeId, Option<Name>, Option<Vec<KeyName>>)| {
        let name = name
            .as_ref()
            .map_or_else(|| id.to_string(), ToString::to_string);
        match keys {
            Some(_) => name,
            None => format!("{name} (no answer)"),
        }
    };
    bad.map(name).collect()
}

/// Refuses a step while a server has not followed the one before.
pub fn ready(holders: &KeyHolders, what: &str, fine: impl Fn(&[KeyName]) -> bool) -> ApiResult<()> {
    let bad = lacking(holders, fine);
    if bad.is_empty() {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::WrongState,
        format!(
            "{what}: {}; nothing was changed: try again when all servers are online and their UDP port is open, or remove a lost server with prismctl peer rm",
            bad.join(", ")
        ),
    ))
}

/// Waits until all servers say that they have followed, for a moment at most: who is away follows when it comes back.
async fn followed(app: &App, gossip: &dyn Gossip) -> ApiResult<GossipKeysView> {
    let end = Instant::now() + FOLLOW;
    loop {
        let (_, record) = there(app).await?;
        let holders = holders(app, gossip).await;
        let same = |keys: &[KeyName]| {
            let (mut a, mut b) = (keys.to_vec(), record.keys.clone());
            a.sort_unstable();
            b.sort_unstable();
            keys.first() == record.keys.first() && a == b
        };
        if lacking(&holders, same).is_empty() || Instant::now() > end {
            return Ok(view(&record, holders));
        }
        tokio::time::sleep(AGAIN).await;
    }
}

pub(crate) async fn list(app: &Arc<App>) -> ApiResult<Response<Body>> {
    match there(app).await {
        Ok((gossip, record)) => {
            let holders = holders(app, &*gossip).await;
            answer::json(&view(&record, holders))
        }
        // A server that is alone has none, and that is the answer.
        Err(_) => answer::json(&GossipKeysView {
            revision: 0,
            keys: Vec::new(),
            servers: Vec::new(),
        }),
    }
}

async fn change(app: &App, request: &ApiRequest, change: KeyChange) -> ApiResult<Arc<dyn Gossip>> {
    let (gossip, record) = there(app).await?;
    let next = gossip.changed(&record, change)?;
    app.propose(request, Command::SetGossipKeys(next)).await?;
    Ok(gossip)
}

/// Changes the keys.
pub(crate) async fn act(app: &Arc<App>, op: Op, request: ApiRequest) -> ApiResult<Response<Body>> {
    match op {
        Op::KeyUse => make_primary(app, request).await,
        Op::KeyRemove => remove(app, request).await,
        _ => install(app, request).await,
    }
}

async fn install(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let body: GossipKeyInstall = request.json()?;
    let gossip = change(app, &request, KeyChange::Install(body.key)).await?;
    answer::json(&followed(app, &*gossip).await?)
}

fn named(request: &ApiRequest, record: &GossipRecord) -> ApiResult<KeyName> {
    let given = request.param("id")?;
    let known = parse(given).filter(|id| record.keys.contains(id));
    known.ok_or_else(|| {
        let names: Vec<String> = record.keys.iter().map(key_text).collect();
        ApiError::not_found(format!(
            "there is no gossip key {given:?}; installed keys: {}",
            names.join(", ")
        ))
    })
}

async fn make_primary(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let (gossip, record) = there(app).await?;
    let id = named(&request, &record)?;
    if record.keys.first() != Some(&id) {
        let holders = holders(app, &*gossip).await;
        let what = format!("not every server has key {}", key_text(&id));
        ready(&holders, &what, |keys| keys.contains(&id))?;
        change(app, &request, KeyChange::Use(id)).await?;
    }
    answer::json(&followed(app, &*gossip).await?)
}

async fn remove(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let (gossip, record) = there(app).await?;
    let id = named(&request, &record)?;
    let Some(primary) = record
        .keys
        .first()
        .copied()
        .filter(|primary| *primary != id)
    else {
        return Err(ApiError::new(
            Reason::WrongState,
            format!(
                "key {} is the primary encryption key; switch to another key first with prismctl peer key use",
                key_text(&id)
            ),
        ));
    };
    let holders = holders(app, &*gossip).await;
    let what = format!(
        "not every server encrypts with key {} yet",
        key_text(&primary)
    );
    ready(&holders, &what, |keys| keys.first() == Some(&primary))?;
    change(app, &request, KeyChange::Remove(id)).await?;
    followed(app, &*gossip).await?;
    Ok(answer::nothing())
}
