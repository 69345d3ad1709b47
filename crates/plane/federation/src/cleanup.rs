//! Deletes the job copies and secrets that this cluster created when it sent jobs to a remote cluster.

use hyper::Method;
use prism_state::{CopyRecord, FederationCommand};
use prism_types::Reason;

use crate::error::ignoring;
use crate::{ClusterLink, Federation, LinkError, send};

/// These rejections mean that our token can no longer access the remote object, so a retry cannot help.
const INACCESSIBLE: &[Reason] = &[Reason::NotFound, Reason::Expired, Reason::Forbidden];

impl Federation {
    pub(crate) async fn remove_secrets(
        &self,
        link: &ClusterLink,
        copy: &CopyRecord,
    ) -> Result<(), LinkError> {
        for position in 0..copy.secrets {
            let (name, namespace) = (copy.secret_name(position), &copy.namespace);
            let target = format!("/secrets/{name}?namespace={namespace}");
            ignoring(link.act(Method::DELETE, target).await, INACCESSIBLE)?;
        }
        self.propose(FederationCommand::SecretsRemoved(copy.key))
            .await
    }

    /// Cancels a job's remote copy if it is still active. Once it has finished, a later call
    /// deletes it and its secrets.
    pub(crate) async fn discard(
        &self,
        link: &ClusterLink,
        copy: &CopyRecord,
    ) -> Result<(), LinkError> {
        let found = match send::find(link, copy).await {
            Ok(mut jobs) => jobs.pop(),
            error => ignoring(error, INACCESSIBLE).map(|()| None)?,
        };
        if let Some(job) = found {
            if !job.status.is_final() {
                let cancelled = link.act(Method::POST, format!("/jobs/{}/cancel", job.id));
                return ignoring(cancelled.await, &[Reason::WrongState]);
            }
            ignoring(
                link.act(Method::DELETE, format!("/jobs/{}", job.id)).await,
                INACCESSIBLE,
            )?;
        }
        self.remove_secrets(link, copy).await?;
        self.propose(FederationCommand::CopyRemoved(copy.key)).await
    }
}
