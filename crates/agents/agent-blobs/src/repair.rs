//! Copies live objects to the servers that lack them.

use prism_types::{Name, NodeId};

use crate::survey::{ObjectSurvey, SurveyedObject};
use crate::{BlobCall, BlobError, BlobRequest, FULL_BATCH, ObjectId, ReplicatedBlobs};

/// The repair of one namespace, which follows a survey. It continues after errors and reports one.
pub(crate) struct NamespaceRepair<'a> {
    blobs: &'a ReplicatedBlobs,
    namespace: &'a Name,
    /// A server that provides copies, and needs none.
    leaving: Option<NodeId>,
    /// The servers that have refused a copy, and get no more.
    refusing: Vec<NodeId>,
    failure: Option<BlobError>,
    lost: Option<BlobError>,
}

impl<'a> NamespaceRepair<'a> {
    pub(crate) fn new(
        blobs: &'a ReplicatedBlobs,
        namespace: &'a Name,
        leaving: Option<NodeId>,
    ) -> Self {
        Self {
            blobs,
            namespace,
            leaving,
            refusing: Vec::new(),
            failure: None,
            lost: None,
        }
    }

    pub(crate) async fn add_copies(&mut self, servers: &[NodeId], objects: &[SurveyedObject]) {
        for &server in servers {
            if Some(server) == self.leaving || self.refusing.contains(&server) {
                continue;
            }
            let mut missing = Vec::new();
            for object in objects {
                let has_copy = object.copies.iter().any(|(holder, _)| *holder == server);
                missing.extend((object.is_live && !has_copy).then_some(object.id));
            }
            if let Err(error) = self.copy(server, &missing).await {
                self.refusing.push(server);
                self.failure = Some(error);
            }
        }
    }

    async fn copy(&mut self, server: NodeId, ids: &[ObjectId]) -> Result<(), BlobError> {
        for batch in ids.chunks(FULL_BATCH) {
            let mut objects = Vec::new();
            for found in self.blobs.find(self.namespace, batch).await {
                match found {
                    Ok(object) => objects.push(object),
                    Err(error @ BlobError::Lost(_)) => self.lost = Some(error),
                    Err(error) => self.failure = Some(error),
                }
            }
            let call = BlobCall::Request(self.namespace.clone(), BlobRequest::Put(objects));
            self.blobs.cluster.call(server, call).await?;
        }
        Ok(())
    }

    /// Only logs a loss, because one agent's lost data must not stop the maintenance of the others'.
    pub(crate) fn finish(self, survey: ObjectSurvey<'_>) -> Result<(), BlobError> {
        if let Some(error) = survey.lost.as_ref().or(self.lost.as_ref()) {
            tracing::error!(namespace = %self.namespace, %error, "cannot repair agent data");
        }
        survey.check_complete()?;
        let mut unlisted = survey.unlisted.into_iter();
        let unlisted = unlisted.find(|(server, _)| Some(*server) != self.leaving);
        let failure = self.failure.or(unlisted.map(|(_, error)| error));
        failure.map_or(Ok(()), Err)
    }
}

impl ReplicatedBlobs {
    /// Copies every live object to every connected server except `leaving`. Continues after errors
    /// and returns one.
    pub async fn repair(&self, leaving: Option<NodeId>) -> Result<(), BlobError> {
        let (servers, mut result) = (self.cluster.servers().await, Ok(()));
        if servers.connected.iter().all(|id| Some(*id) == leaving) {
            return Err(BlobError::Unavailable(
                "no server is connected to take copies; try again".to_owned(),
            ));
        }
        let namespaces = self.cluster.summaries().await?.into_keys().collect();
        let roots = self.cluster.roots(namespaces).await?;
        for namespace in Vec::from_iter(roots.namespaces()) {
            let mut survey = ObjectSurvey::new(self, &roots, namespace, servers.clone());
            let mut repair = NamespaceRepair::new(self, namespace, leaving);
            while let Some(batch) = survey.next_batch().await {
                repair.add_copies(&survey.servers.connected, &batch).await;
            }
            if let Err(error) = repair.finish(survey) {
                self.ledger.failed.lock().insert(namespace.clone());
                result = result.and(Err(error));
            }
        }
        result
    }
}
