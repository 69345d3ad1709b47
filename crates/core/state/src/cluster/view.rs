//! Read-only queries on nodes, cluster membership and cluster-wide records.

use prism_types::{Id, NodeId, NodeNo, Rejection};

use crate::view::not_found;
use crate::{
    DeniedRecord, GossipRecord, KeyRecord, MemberRecord, MetaRecord, Node, ServerRecord, State,
};

impl State {
    /// The cluster's id, once it is initialised.
    pub fn cluster(&self) -> Option<Id> {
        self.meta.cluster
    }

    /// Cluster-wide metadata.
    pub fn meta(&self) -> &MetaRecord {
        &self.meta
    }

    /// The encoding in which the cluster writes records.
    pub fn data_format(&self) -> crate::DataFormat {
        self.meta.data_format
    }

    /// Every node, by id.
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = &Node> {
        self.nodes.values()
    }

    /// A node by id.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// A node by its compact number.
    pub fn node_by_no(&self, no: NodeNo) -> Option<&Node> {
        self.nodes.get(self.index.cluster.node_by_no.get(&no)?)
    }

    /// Resolves a compact node number to the node's ID.
    pub fn node_id(&self, no: NodeNo) -> Option<NodeId> {
        self.index.cluster.node_by_no.get(&no).copied()
    }

    /// A node by id or name.
    ///
    /// # Errors
    /// Fails if no node matches. The message suggests the closest name.
    pub fn find_node(&self, text: &str) -> Result<&Node, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.nodes.get(&id));
        let by_name = || {
            let name = text.parse().ok()?;
            self.nodes.get(self.index.cluster.node_by_name.get(&name)?)
        };
        by_id.or_else(by_name).ok_or_else(|| {
            not_found(
                "node",
                text,
                self.index.cluster.node_by_name.keys().map(|n| n.as_str()),
            )
        })
    }

    /// Whether a response is cached for this idempotency key.
    pub fn has_key(&self, key: &str) -> bool {
        self.keys.contains_key(key)
    }

    /// The membership records of all servers and workers that have joined, oldest first.
    pub fn members(&self) -> impl DoubleEndedIterator<Item = &MemberRecord> {
        self.members.values()
    }

    /// Every server, oldest first.
    pub fn servers(&self) -> impl Iterator<Item = &ServerRecord> {
        self.servers.values().filter(|s| !s.gone)
    }

    /// Servers that were removed.
    pub fn removed_servers(&self) -> impl Iterator<Item = &ServerRecord> {
        self.servers.values().filter(|s| s.gone)
    }

    /// A server by id, including removed servers.
    pub fn server(&self, id: NodeId) -> Option<&ServerRecord> {
        self.servers.get(&id)
    }

    /// A node's membership record.
    pub fn member(&self, id: NodeId) -> Option<&MemberRecord> {
        self.members.get(&id)
    }

    /// All entries of the deny list.
    pub fn denied(&self) -> impl Iterator<Item = &DeniedRecord> {
        self.denied.values()
    }

    /// Whether a node or certificate is on the deny list.
    pub fn is_denied(&self, target: &crate::DenyTarget) -> bool {
        self.denied.contains_key(target)
    }

    /// The gossip encryption keys, once they exist.
    pub fn gossip(&self) -> Option<&GossipRecord> {
        self.gossip.as_ref()
    }

    /// The cached response for an idempotency key.
    pub fn key(&self, key: &str) -> Option<&KeyRecord> {
        self.keys.get(key)
    }
}
