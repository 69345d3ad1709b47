//! Deletes what this cluster left on another one.

use hyper::Method;
use prism_state::{CopyRecord, FederationCommand};
use prism_types::Reason;

use crate::error::ignoring;
use crate::{ClusterLink, Federation, LinkError, send};

/// These refusals mean that the token can no longer see the thing, so repeating cannot help.
const GONE: &[Reason] = &[Reason::NotFound, Reason::Expired, Reason::Forbidden];

impl Federation {
    pub(crate) async fn remove_secrets(
        &self,
        link: &ClusterLink,
        copy: &CopyRecord,
    ) -> Result<(), LinkError> {
        for position in 0..copy.secrets {
            let (name, namespace) = (copy.secret_name(position), &copy.namespace);
            let target = format!("/secrets/{name}?namespace={namespace}");
            ignoring(link.act(Method::DELETE, target).await, GONE)?;
        }
        self.propose(FederationCommand::SecretsRemoved(copy.key))
            .await
    }

    /// Cancels a copy. A later call finds it finished, and deletes it with its secrets.
    pub(crate) async fn discard(
        &self,
        link: &ClusterLink,
        copy: &CopyRecord,
    ) -> Result<(), LinkError> {
        let found = match send::find(link, copy).await {
            Ok(mut jobs) => jobs.pop(),
            error => ignoring(error, GONE).map(|()| None)?,
        };
        if let Some(job) = found {
            if !job.status.is_final() {
                let cancelled = link.act(Method::POST, format!("/jobs/{}/cancel", job.id));
                return ignoring(cancelled.await, &[Reason::WrongState]);
            }
            ignoring(
                link.act(Method::DELETE, format!("/jobs/{}", job.id)).await,
                GONE,
            )?;
        }
        self.remove_secrets(link, copy).await?;
        self.propose(FederationCommand::CopyRemoved(copy.key)).await
    }
}
