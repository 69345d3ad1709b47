//! API calls for the cluster and its nodes.

use prism_api::{
    ClusterInfo, ClusterResources, DrainBody, MemberView, NodeHealth, NodeResources, NodeView, Page,
};

use crate::transport::Call;
use crate::url::Target;
use crate::{Client, ListQuery, Result};

const NODES: &str = "/api/v1/nodes";
const CLUSTER: &str = "/api/v1/cluster";

/// The node API.
#[derive(Clone, Copy, Debug)]
pub struct Nodes<'a>(&'a Client);

impl Client {
    /// Returns the node API.
    pub fn nodes(&self) -> Nodes<'_> {
        Nodes(self)
    }

    /// Gets a summary of the cluster.
    pub async fn cluster(&self) -> Result<ClusterInfo> {
        self.fetch(Call::get(Target::new(CLUSTER))).await
    }

    /// Lists one page of the cluster's servers.
    pub async fn members(&self) -> Result<Page<MemberView>> {
        self.fetch(Call::get(Target::new(CLUSTER).push("members")))
            .await
    }

    /// Gets the cluster's capacity and allocated resources.
    pub async fn resources(&self) -> Result<ClusterResources> {
        self.fetch(Call::get(Target::new(CLUSTER).push("resources")))
            .await
    }
}

impl Nodes<'_> {
    /// Lists one page of nodes, sorted by name.
    pub async fn list(&self, query: &ListQuery) -> Result<Page<NodeView>> {
        self.0.fetch(Call::get(query.target(NODES))).await
    }

    /// Lists the nodes on all pages.
    pub async fn all(&self, query: ListQuery) -> Result<Vec<NodeView>> {
        self.0.all_pages(query, async |q| self.list(q).await).await
    }

    /// Gets a node by ID or name.
    pub async fn get(&self, id: &str) -> Result<NodeView> {
        self.0.fetch(Call::get(Target::new(NODES).push(id))).await
    }

    /// Gets a node's capacity and allocated resources.
    pub async fn resources(&self, id: &str) -> Result<NodeResources> {
        let target = Target::new(NODES).push(id).push("resources");
        self.0.fetch(Call::get(target)).await
    }

    /// Checks whether a node can accept work.
    pub async fn health(&self, id: &str) -> Result<NodeHealth> {
        let target = Target::new(NODES).push(id).push("health");
        self.0.fetch(Call::get(target)).await
    }

    /// Stops scheduling new work on a node.
    pub async fn cordon(&self, id: &str) -> Result<NodeView> {
        let target = Target::new(NODES).push(id).push("cordon");
        self.0.fetch(Call::post(target)).await
    }

    /// Drains a node: it gets no new work, and work still running at the deadline (see [`DrainBody`]) is rescheduled.
    pub async fn drain(&self, id: &str, body: &DrainBody) -> Result<NodeView> {
        let target = Target::new(NODES).push(id).push("drain");
        self.0.fetch(Call::post(target).json(body)?).await
    }

    /// Resumes scheduling work on a node.
    pub async fn uncordon(&self, id: &str) -> Result<NodeView> {
        let target = Target::new(NODES).push(id).push("uncordon");
        self.0.fetch(Call::post(target)).await
    }
}
