//! The fake node's blob store, registry and managed volumes. A test must enable the last two.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};

use prism_agent_blobs::{BlobAnswer, BlobCall, BlobRequest, Object, ObjectId};
use prism_protocol::data_tasks::{DataOutcome, DataTaskStatus};
use prism_protocol::{DataAnswer, DataCall, NodeError, RedactedBytes, ToControl, not_found};
use prism_types::{ImageConfig, NodeOffers, Reason, Rejection, ResolvedImage};
use tokio::sync::mpsc::WeakSender;

use super::node::hello;

/// The data that the fake node stores.
#[derive(Debug, Default)]
pub struct FakeData {
    pub(super) session: OnceLock<WeakSender<ToControl>>,
    offers: Mutex<Option<NodeOffers>>,
    sealing_key: Mutex<Vec<u8>>,
    /// The digest that every tag has in the registry.
    pub digest: Mutex<u8>,
    /// Whether every tree counts as uploaded.
    pub has_trees: Mutex<bool>,
    /// The image names that were looked up.
    pub lookups: Mutex<Vec<String>>,
    /// The stored data of agents.
    pub objects: Mutex<BTreeMap<ObjectId, Object>>,
}

impl FakeData {
    /// Turns on the registry, managed volumes, channels and snapshots.
    pub fn enable(&self) {
        *self.offers.lock().unwrap() = Some(hello().offers);
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.offers.lock().unwrap().is_some()
    }

    /// Changes the node's offers and reports them.
    pub async fn offer(&self, change: impl FnOnce(&mut NodeOffers)) {
        self.offer_at_format(hello().facts.data_format, change)
            .await;
    }

    /// Like [`Self::offer`], from a worker of the release with this data format.
    pub async fn offer_at_format(&self, data_format: u32, change: impl FnOnce(&mut NodeOffers)) {
        let mut hello = Box::new(hello());
        hello.facts.data_format = data_format;
        hello.offers = {
            let mut offers = self.offers.lock().unwrap();
            change(offers.as_mut().unwrap());
            offers.clone().unwrap()
        };
        let session = self.session.get().unwrap().upgrade().unwrap();
        session.send(ToControl::Hello(hello)).await.unwrap();
    }

    pub(super) async fn answer(&self, call: DataCall) -> Result<DataAnswer, NodeError> {
        if let DataCall::Blobs(BlobCall::Request(_, request)) = call {
            return Ok(DataAnswer::Blobs(Ok(self.serve_blobs(request))));
        }
        if let DataCall::Blobs(BlobCall::List(_, after)) = call {
            let stored = self.objects.lock().unwrap();
            let ids = stored.keys().filter(|id| Some(**id) > after);
            let page = ids.map(|id| prism_agent_blobs::ListedObject { id: *id, stamp: 0 });
            return Ok(DataAnswer::Blobs(Ok(BlobAnswer::Page(
                page.collect(),
                false,
            ))));
        }
        if !self.is_enabled() {
            return Err(Rejection::new(
                Reason::Unsupported,
                "data calls are disabled",
            ));
        }
        match call {
            DataCall::KeepKey(_, key) => *self.sealing_key.lock().unwrap() = key.0.to_vec(),
            DataCall::Key(_) => {
                return Ok(DataAnswer::bytes(self.sealing_key.lock().unwrap().clone()));
            }
            DataCall::ResolveImage { name, .. } => return self.resolve(&name),
            DataCall::Resolve(name, true) => return Ok(DataAnswer::Image(name)),
            DataCall::Missing(..) => return Ok(DataAnswer::Missing(Vec::new())),
            DataCall::Hold(..) if *self.has_trees.lock().unwrap() => {}
            DataCall::Hold(..) => return Err(not_found("the tree was not uploaded")),
            DataCall::CreateVolume(key, size) => {
                self.offer(|offers| _ = offers.managed_volumes.insert(key, size))
                    .await
            }
            DataCall::RemoveVolume(key) if key == "default.stuck" => {
                return Err(Rejection::new(Reason::Internal, "permission denied"));
            }
            DataCall::RemoveVolume(key) => {
                self.offer(|offers| _ = offers.managed_volumes.remove(&key))
                    .await
            }
            _ => {}
        }
        Ok(DataAnswer::Done)
    }

    fn serve_blobs(&self, request: BlobRequest) -> BlobAnswer {
        let mut stored = self.objects.lock().unwrap();
        match request {
            BlobRequest::Put(objects) => {
                stored.extend(objects.into_iter().map(|object| (object.id, object)));
                BlobAnswer::Done
            }
            BlobRequest::ReadAhead(_) => BlobAnswer::Done,
            BlobRequest::Get(ids) => BlobAnswer::Objects(
                ids.iter()
                    .filter_map(|id| stored.get(id).cloned())
                    .collect(),
            ),
            BlobRequest::Touch(ids) => BlobAnswer::Missing(
                ids.into_iter()
                    .filter(|id| !stored.contains_key(id))
                    .collect(),
            ),
        }
    }

    /// The image `missing` does not exist, `slow` never arrives, and `database` declares a volume.
    fn resolve(&self, name: &str) -> Result<DataAnswer, NodeError> {
        self.lookups.lock().unwrap().push(name.to_owned());
        let mut config = ImageConfig::default();
        match name {
            "missing" => return Err(not_found("manifest unknown")),
            "slow" => return Ok(DataAnswer::StillPulling),
            "database" => config.volumes.push("/data".to_owned()),
            _ => {}
        }
        let reference = format!("{name}@sha256:{:064x}", *self.digest.lock().unwrap());
        Ok(DataAnswer::Resolved(Box::new(ResolvedImage {
            reference,
            local: false,
            config,
        })))
    }
}

/// Every data task succeeds at once, and every repository is empty.
pub(super) fn finished_task() -> DataTaskStatus {
    let key = Some(RedactedBytes("key".into()));
    DataTaskStatus {
        outcome: Some(Ok(DataOutcome {
            key,
            ..DataOutcome::default()
        })),
        ..DataTaskStatus::default()
    }
}
