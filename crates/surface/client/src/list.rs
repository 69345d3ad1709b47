//! Filters and paging for list calls.

use prism_api::Page;

use crate::url::Target;
use crate::{Client, Result};

/// What to list.
#[derive(Clone, Debug, Default)]
pub struct ListQuery {
    /// Most items.
    pub limit: Option<u32>,
    /// `next` of the page before.
    pub cursor: Option<String>,
    /// Only items with all these labels, `key=value`.
    pub labels: Vec<String>,
    /// Only items of this namespace.
    pub namespace: Option<String>,
    /// Only items in this state.
    pub state: Option<String>,
}

impl ListQuery {
    pub(crate) fn on(&self, path: &str) -> Target {
        self.labels.iter().fold(
            Target::new(path)
                .maybe("limit", self.limit)
                .maybe("cursor", self.cursor.as_ref())
                .maybe("namespace", self.namespace.as_ref())
                .maybe("state", self.state.as_ref()),
            |target, label| target.query("label", label),
        )
    }
}

impl Client {
    /// Reads every page of a list.
    pub(crate) async fn every<T, F>(&self, mut query: ListQuery, page: F) -> Result<Vec<T>>
    where
        F: AsyncFn(&ListQuery) -> Result<Page<T>>,
    {
        query.limit = query.limit.or(Some(prism_api::LIMIT_MAX));
        let mut all = Vec::new();
        loop {
            let mut got = page(&query).await?;
            all.append(&mut got.items);
            match got.next {
                Some(next) => query.cursor = Some(next),
                None => return Ok(all),
            }
        }
    }
}
