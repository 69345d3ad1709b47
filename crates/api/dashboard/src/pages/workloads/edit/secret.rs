//! The secret that an edit sets. Its value is asked for on the plan's page, so that it goes from
//! the browser to the API in one request, and no page ever contains it.

use axum::http::header::ETAG;
use prism_api::{Op, WorkloadEditBody, routes};

use super::EditSession;
use crate::api::PageRequest;
use crate::{PageError, PageResult};

pub(super) struct PendingSecret {
    pub name: String,
    /// The version to replace. `None` for a new secret.
    pub etag: Option<String>,
}

impl PendingSecret {
    /// The secret that the user has chosen to replace, or that `body` attaches and that is new.
    pub(super) async fn find(
        session: &EditSession,
        body: &WorkloadEditBody,
    ) -> PageResult<Option<Self>> {
        let namespace = &session.workload.view.namespace;
        if !session.cx.can_in(Op::SecretSet, namespace) {
            return Ok(None);
        }
        let mut all = Vec::new();
        for (name, _) in session
            .draft
            .below("secret.")
            .filter(|it| it.1 == "replace")
        {
            all.push(Self::read(session, name).await?);
        }
        for name in body.attach_secrets.iter().flat_map(|it| it.values()) {
            all.extend(Some(Self::read(session, name).await?).filter(|it| it.etag.is_none()));
        }
        match all.len() {
            0 | 1 => Ok(all.pop()),
            _ => Err(PageError::invalid("set the value of one secret at a time")),
        }
    }

    async fn read(session: &EditSession, name: &str) -> PageResult<Self> {
        let request = routes::SecretGet
            .at(name)
            .query("namespace", &session.workload.view.namespace);
        let etag = match request.open(&session.cx).await {
            Ok(response) => response
                .headers()
                .get(ETAG)
                .and_then(|it| it.to_str().ok())
                .map(str::to_owned),
            // A secret that the token cannot read is never overwritten, because it counts as new.
            Err(error) if matches!(error.status.as_u16(), 403 | 404) => None,
            Err(error) => return Err(error),
        };
        Ok(Self {
            name: name.to_owned(),
            etag,
        })
    }

    /// Stores the value, unless someone has set the secret since it was read.
    pub(super) async fn store(&self, session: &EditSession, value: String) -> PageResult<()> {
        let request = routes::SecretSet
            .at(self.name.as_str())
            .query("namespace", &session.workload.view.namespace)
            .bytes(value.into_bytes());
        let request = match &self.etag {
            Some(etag) => request.header("if-match", etag),
            None => request.header("if-none-match", "*"),
        };
        request.call(&session.cx).await.map(drop)
    }
}
