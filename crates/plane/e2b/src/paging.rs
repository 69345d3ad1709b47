//! Reads the native API's paginated lists, and the pagination parameters of E2B requests.

use axum::http::Uri;
use prism_api::Page;
use serde::de::DeserializeOwned;

use crate::context::{Api, parse_param, query_param};
use crate::error::Result;

pub(crate) const NEXT_TOKEN_HEADER: &str = "x-next-token";
const PAGE_MAX: usize = 100;

/// The page size that the client requested, within the allowed range.
pub(crate) fn limit(uri: &Uri) -> Result<usize> {
    let limit: Option<usize> = parse_param(uri, "limit")?;
    Ok(limit.unwrap_or(PAGE_MAX).clamp(1, PAGE_MAX))
}

/// The token from the client's previous page.
pub(crate) fn token(uri: &Uri) -> Option<String> {
    query_param(uri, "nextToken").filter(|token| !token.is_empty())
}

/// Fetches a native list one page at a time.
pub(crate) struct PageReader<'a> {
    api: &'a Api,
    path: &'a str,
    query: Vec<(&'a str, &'a str)>,
    /// `None` after the last page.
    cursor: Option<String>,
}

impl<'a> PageReader<'a> {
    pub(crate) fn new(api: &'a Api, path: &'a str, query: &[(&'a str, &'a str)]) -> Self {
        Self {
            api,
            path,
            query: query.to_vec(),
            cursor: Some(String::new()),
        }
    }

    pub(crate) async fn next_page<T: DeserializeOwned>(&mut self) -> Result<Option<Vec<T>>> {
        let Some(cursor) = self.cursor.take() else {
            return Ok(None);
        };
        let mut query: Vec<(&str, &str)> = self.query.clone();
        query.push(("cursor", cursor.as_str()));
        let page: Page<T> = self.api.get(self.path, &query).await?;
        self.cursor = page.next;
        Ok(Some(page.items))
    }
}
