//! Filters and paging for list calls.

use prism_api::Page;

use crate::url::Target;
use crate::{Client, Result};

/// Filters and paging for a list call.
#[derive(Clone, Debug, Default)]
pub struct ListQuery {
    /// Maximum number of items per page.
    pub limit: Option<u32>,
    /// The previous page's `next` cursor.
    pub cursor: Option<String>,
    /// Only items with all these labels, `key=value`.
    pub labels: Vec<String>,
    /// Only items of this namespace.
    pub namespace: Option<String>,
    /// Only items in this state.
    pub state: Option<String>,
}

impl ListQuery {
    pub(crate) fn target(&self, path: &str) -> Target {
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
    pub(crate) async fn all_pages<T, F>(
        &self,
        mut query: ListQuery,
        fetch_page: F,
    ) -> Result<Vec<T>>
    where
        F: AsyncFn(&ListQuery) -> Result<Page<T>>,
    {
        query.limit = query.limit.or(Some(prism_api::LIMIT_MAX));
        let mut all = Vec::new();
        loop {
            let mut fetched = fetch_page(&query).await?;
            all.append(&mut fetched.items);
            match fetched.next {
                Some(next) => query.cursor = Some(next),
                None => return Ok(all),
            }
        }
    }
}
