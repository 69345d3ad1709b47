//! Reads and updates documents through the native template routes.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use prism_api::{SnapshotView, TemplateBody, TemplateView};
use prism_types::{Reason, TimeMs};

use super::document::Document;
use super::reference::Reference;
use super::resolve::builtin;
use crate::auth::Account;
use crate::context::{request, segment};
use crate::error::{Error, Result};
use crate::paging::PageReader;

const WRITE_ATTEMPTS: u64 = 100;
/// Keeps a page of the largest documents within the response size limit.
const PAGE_SIZE: &str = "16";

pub(super) fn now() -> TimeMs {
    TimeMs(jiff::Timestamp::now().as_millisecond().unsigned_abs())
}

/// Turns "not found" into `None`.
pub(super) fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(None),
        other => other.map(Some),
    }
}

pub(super) fn parse(view: &TemplateView) -> Result<Document> {
    let mut document: Document = serde_json::from_str(&view.document).map_err(|error| {
        Error::internal(format!(
            "cannot read the record of template {}: {error}",
            view.name
        ))
    })?;
    document.fail_abandoned(now());
    Ok(document)
}

/// Returns the namespace's templates without their logs, skipping the records of other builders.
pub(super) async fn all(account: &Account) -> Result<Vec<Document>> {
    let query = [
        ("namespace", account.namespace.as_str()),
        ("limit", PAGE_SIZE),
    ];
    let mut pages = PageReader::new(&account.api, "/templates", &query);
    let mut documents = Vec::new();
    while let Some(views) = pages.next_page::<TemplateView>().await? {
        for mut document in views.iter().flat_map(parse) {
            document
                .builds
                .iter_mut()
                .for_each(|build| build.log = Vec::new());
            documents.push(document);
        }
    }
    Ok(documents)
}

/// One template's record, accessed with a client's rights.
#[derive(Clone, Debug)]
pub(super) struct TemplateStore {
    pub(super) account: Account,
    pub(super) reference: Reference,
}

impl TemplateStore {
    pub(super) fn new(account: &Account, reference: &str) -> Result<Self> {
        Ok(Self {
            account: account.clone(),
            reference: Reference::parse(reference, &account.namespace)?,
        })
    }

    /// The query that selects the client's namespace.
    pub(super) fn scope(&self) -> [(&str, &str); 1] {
        [("namespace", &self.account.namespace)]
    }

    fn path(&self) -> String {
        format!("/templates/{}", self.reference.id())
    }

    pub(super) fn not_found(&self) -> Error {
        Error::not_found(format!(
            "template '{}' not found in namespace {}",
            self.reference.name, self.account.namespace
        ))
    }

    async fn view(&self) -> Result<Option<TemplateView>> {
        optional(self.account.api.get(&self.path(), &self.scope()).await)
    }

    pub(super) async fn load(&self) -> Result<Document> {
        parse(&self.view().await?.ok_or_else(|| self.not_found())?)
    }

    /// Applies `change` atomically. It runs again if another writer was faster.
    pub(super) async fn update<T>(&self, change: impl Fn(&mut Document) -> Result<T>) -> Result<T> {
        self.write(false, change).await
    }

    /// Like [`Self::update`], but creates a missing template.
    pub(super) async fn upsert<T>(&self, change: impl Fn(&mut Document) -> Result<T>) -> Result<T> {
        let name = &self.reference.name;
        if builtin(&self.account, name).is_some() {
            return Err(Error::conflict(format!(
                "the server defines the template '{name}'; choose another name"
            )));
        }
        self.write(!self.reference.is_id(), change).await
    }

    async fn write<T>(
        &self,
        create: bool,
        change: impl Fn(&mut Document) -> Result<T>,
    ) -> Result<T> {
        for attempt in 0..WRITE_ATTEMPTS {
            let (mut document, if_version) = match self.view().await? {
                Some(view) => (parse(&view)?, view.version),
                None if create => (
                    Document {
                        name: self.reference.name.clone(),
                        created: now(),
                        ..Document::default()
                    },
                    0,
                ),
                None => return Err(self.not_found()),
            };
            let before = document.snapshots();
            let result = change(&mut document)?;
            let body = TemplateBody {
                if_version,
                snapshots: Vec::from_iter(document.snapshots()),
                document: serde_json::to_string(&document).map_err(Error::internal)?,
            };
            match self
                .account
                .api
                .send_json(request(Method::PUT, &self.path(), &self.scope()), &body)
                .await
                .map(drop)
            {
                Ok(()) => {
                    for unused in &before - &document.snapshots() {
                        self.discard("snapshots", &unused).await;
                    }
                    return Ok(result);
                }
                Err(error) if error.reason() == Some(Reason::Conflict) => {
                    tokio::time::sleep(Duration::from_millis(attempt * 5)).await
                }
                Err(error) => return Err(error),
            }
        }
        Err(Error::conflict(
            "too many clients are changing this template; try again",
        ))
    }

    /// Deletes the template and its snapshots. Active builds stop at their next heartbeat.
    pub(super) async fn delete(&self) -> Result<()> {
        let document = self.load().await?;
        self.account.api.delete(&self.path(), &self.scope()).await?;
        for snapshot in document.snapshots() {
            self.discard("snapshots", &snapshot).await;
        }
        if let Some(staging) = &document.staging {
            self.discard("sandboxes", staging).await;
        }
        Ok(())
    }

    pub(super) async fn has_snapshot(&self, id: &str) -> Result<bool> {
        let query = [self.scope()[0], ("limit", "1000")];
        let mut pages = PageReader::new(&self.account.api, "/snapshots", &query);
        while let Some(snapshots) = pages.next_page::<SnapshotView>().await? {
            if snapshots.iter().any(|snapshot| snapshot.id == id) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes a sandbox or snapshot. Both expire by themselves, so a failure is only logged.
    pub(super) async fn discard(&self, collection: &str, id: &str) {
        let path = format!("/{collection}/{}", segment(id));
        if let Err(error) = optional(self.account.api.delete(&path, &self.scope()).await) {
            tracing::warn!(path, %error, "could not clean up after a template");
        }
    }
}
