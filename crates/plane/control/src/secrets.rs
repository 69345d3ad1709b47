//! Distributes the keys that encrypt secrets. Servers keep them in local files, so they are never
//! in the store or a backup. The leader fetches a key from any server and copies it to all.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use prism_protocol::{DataCall, RedactedBytes, rpc};
use prism_secrets::{SealingKey, key_id};
use prism_state::State;
use prism_types::{Id, InstanceId, JobId, Name, NodeId, Reason, Rejection};

use crate::Control;

/// How long the servers' own nodes, which have the keys, may take to find a new leader.
const NODES_WAIT: Duration = Duration::from_secs(5);

/// Whether Prism keeps this secret for itself. Users cannot name it, because their secrets start
/// with a letter.
pub fn is_internal_secret(name: &str) -> bool {
    name.starts_with('.')
}

pub(crate) fn missing_key(name: &str, sealed: &[u8]) -> String {
    let id = key_id(sealed).unwrap_or_default();
    format!(
        "no server has the encryption key for secret {name}: copy worker/keys/{id:016x} from the data directory of a previous server, or set the secret again"
    )
}

impl Control {
    /// The key, or how many servers have said that they lack it.
    async fn key(&self, id: u64) -> Result<SealingKey, usize> {
        let mut lacking = 0;
        for server in self.data_nodes().await.iter().filter(|node| node.is_server) {
            let bytes = match server.service.call(rpc::ReadKey(id)).await {
                Err(why) if why.reason == Reason::Lost => continue,
                answer => answer.unwrap_or_default(),
            };
            match bytes[..].try_into().map(SealingKey) {
                Ok(key) if key.id() == id => return Ok(key),
                _ => lacking += 1,
            }
        }
        Err(lacking)
    }

    async fn keys_in_use(&self) -> Vec<SealingKey> {
        let ids: BTreeSet<u64> = self
            .read(|s| {
                s.secrets()
                    .map(|secret| &secret.sealed)
                    .chain(s.webhooks().map(|hook| &hook.sealed))
                    .filter_map(|sealed| key_id(sealed))
                    .collect()
            })
            .await;
        let mut keys = Vec::new();
        for id in ids {
            keys.extend(self.key(id).await);
        }
        keys
    }

    /// Answers how many servers have it now.
    async fn give_to_servers(&self, key: &SealingKey) -> usize {
        let call = DataCall::KeepKey(key.id(), RedactedBytes(Bytes::copy_from_slice(&key.0)));
        let nodes = self.data_nodes().await;
        let asked: Vec<_> = nodes
            .iter()
            .filter(|node| node.is_server)
            .map(|node| node.service.call(call.clone()))
            .collect();
        futures::future::join_all(asked)
            .await
            .iter()
            .flatten()
            .count()
    }

    /// A node has come; if it is a server's, it may lack keys or bring some.
    pub(crate) async fn share_keys(&self, node: NodeId) {
        if self.read(|s| s.server(node).is_some()).await {
            for key in self.keys_in_use().await {
                self.give_to_servers(&key).await;
            }
        }
    }

    /// Seals the value of a secret with a key that most servers have.
    ///
    /// # Errors
    /// When too few of them take the key.
    pub async fn seal(
        &self,
        namespace: &Name,
        name: &str,
        value: &[u8],
    ) -> Result<Vec<u8>, Rejection> {
        let key = self
            .keys_in_use()
            .await
            .pop()
            .unwrap_or_else(SealingKey::generate);
        let servers: Vec<NodeId> = self
            .read(|s| {
                s.servers()
                    .filter(|server| !server.gone)
                    .map(|server| server.id)
                    .collect()
            })
            .await;
        // One of an earlier version could not load the state any more.
        if servers
            .iter()
            .any(|id| self.node(*id).is_some_and(|node| !node.supports_staging()))
        {
            return Err(Rejection::new(
                Reason::Unsupported,
                "a server runs a version of prismd that does not support secrets; upgrade it first",
            ));
        }
        if self.give_to_servers(&key).await <= servers.len() / 2 {
            return Err(Rejection::retryable(
                Reason::Lost,
                "too few servers have stored the encryption key for secrets; nothing was changed, try again",
            ));
        }
        Ok(key.seal(namespace.as_str(), name, value))
    }

    /// The value of a secret, for a node that has work which names it.
    pub(crate) async fn secret_for(
        &self,
        node: NodeId,
        owner: Id,
        name: &str,
    ) -> Result<Vec<u8>, String> {
        let find = |s: &State| {
            let is_placed = s.node(node)?.lanes().contains_key(&JobId(owner))
                || self.sessions().get(&node)?.jobs.contains_key(&JobId(owner));
            let job = s
                .job(JobId(owner))
                .filter(|_| is_placed)
                .map(|job| (&job.spec().namespace, &job.spec().attached.0));
            let instance = s
                .instance(InstanceId(owner))
                .filter(|it| it.node == Some(node))
                .map(|it| (&it.spec.namespace, &it.spec.attached));
            let (namespace, attached) = job.or(instance)?;
            s.secret(namespace, name)
                .filter(|_| !is_internal_secret(name))
                .filter(|_| attached.secrets.iter().any(|used| used.name == name))
                .cloned()
        };
        let secret = self.read(find).await.ok_or_else(|| {
            format!("there is no secret {name}; create it with: prismctl secret set {name}")
        })?;
        self.unseal(&secret.namespace, name, &secret.sealed).await
    }

    /// Undoes [`Control::seal`].
    ///
    /// # Errors
    /// When no server has the key.
    pub async fn unseal(
        &self,
        namespace: &Name,
        name: &str,
        sealed: &[u8],
    ) -> Result<Vec<u8>, String> {
        self.try_unseal(namespace, name, sealed)
            .await?
            .ok_or_else(|| missing_key(name, sealed))
    }

    /// Returns `None` if every server lacks the key.
    ///
    /// # Errors
    /// When a server could not be asked.
    pub async fn try_unseal(
        &self,
        namespace: &Name,
        name: &str,
        sealed: &[u8],
    ) -> Result<Option<Vec<u8>>, String> {
        let id = key_id(sealed).unwrap_or_default();
        let servers = self.read(|s| s.servers().count()).await.max(1);
        let end = tokio::time::Instant::now() + NODES_WAIT;
        loop {
            match self.key(id).await {
                Ok(key) => return Ok(key.open(namespace.as_str(), name, sealed)),
                Err(lacking) if lacking >= servers => return Ok(None),
                Err(_) if tokio::time::Instant::now() < end => {
                    tokio::time::sleep(NODES_WAIT / 50).await
                }
                Err(_) => {
                    return Err(format!(
                        "the encryption key for secret {name} may be on a server that is not connected: try again when it reconnects, or set the secret again"
                    ));
                }
            }
        }
    }
}
