//! Client for S3-compatible buckets.

mod checksum;
mod config;
mod credentials;
mod download;
mod endpoint;
mod process;
mod profile;
mod settings;
mod settings_error;
#[cfg(test)]
mod tests;
mod upload;
mod version;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use prism_http::{self as http, OutageRetry, Response};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Credentials, S3Action};

use crate::error::invalid;
pub use config::{BucketConfig, BucketOptions};
use credentials::CredentialCache;
pub use download::DownloadSummary;
pub use settings_error::{BucketSettingsError, ProfileError};

const SIGNED_FOR: Duration = Duration::from_secs(3_600);
const LIST_PAGES_MAX: usize = 100_000;

/// A bucket and Prism's prefix in it. All keys are relative to that prefix.
#[derive(Clone, Debug)]
pub struct Bucket {
    bucket: rusty_s3::Bucket,
    prefix: String,
    /// Earlier releases stored objects under the percent-encoded prefix. If that differs, its
    /// objects are still read, listed and deleted.
    legacy: Option<Box<Self>>,
    credentials: Arc<CredentialCache>,
    agent: ureq::Agent,
    sends_checksums: bool,
    /// Without this, a request is repeated only for a few seconds.
    outage: Option<Arc<OutageRetry>>,
}

/// An entry of a listing.
#[derive(Clone, Debug)]
pub struct BucketObject {
    /// The key, relative to the listed directory.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
    /// The time of the last write.
    pub modified: Option<SystemTime>,
    /// The entity tag, which changes with the content.
    pub etag: Option<String>,
}

fn text(response: Response) -> io::Result<String> {
    String::from_utf8(http::body(response, 8 << 20)?).map_err(io::Error::other)
}

fn parse_time(text: &str) -> Option<SystemTime> {
    SystemTime::try_from(text.parse::<jiff::Timestamp>().ok()?).ok()
}

impl Bucket {
    /// The URL of the prefix, without credentials.
    pub fn location(&self) -> String {
        self.bucket.object_url(&self.prefix).to_string()
    }

    /// Repeats each request through `retry` while the bucket is unavailable.
    #[must_use]
    pub fn with_outage_wait(mut self, retry: OutageRetry) -> Self {
        self.outage = Some(Arc::new(retry));
        if let Some(legacy) = &mut self.legacy {
            legacy.outage.clone_from(&self.outage);
        }
        self
    }

    fn retrying<T>(&self, attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        match &self.outage {
            Some(outage) => outage.run(attempt),
            None => http::retrying(attempt),
        }
    }

    /// URLs resolve `..`, so an unchecked key could name any object.
    fn full_key(&self, key: &str) -> io::Result<String> {
        match prism_spec::is_object_key(key) {
            true => Ok(format!("{}{key}", self.prefix)),
            false => Err(invalid(format!("{key:?} is not a valid object key"))),
        }
    }

    /// Repeats a call under the legacy prefix. Returns `None` if nothing is accessible there.
    fn in_legacy<T>(&self, call: impl FnOnce(&Self) -> io::Result<T>) -> io::Result<Option<T>> {
        match self.legacy.as_deref().map(call).transpose() {
            Err(e) if matches!(http::error_status(&e), Some(403 | 404)) => Ok(None),
            other => other,
        }
    }

    /// Sends a signed request. If the bucket rejects it, tries once more with renewed credentials.
    fn request(
        &self,
        send: impl Fn(Option<&Credentials>) -> Result<Response, ureq::Error>,
    ) -> io::Result<Response> {
        let used = self.credentials.get(SystemTime::now(), None)?;
        let mut response = send(Some(&used)).map_err(ureq::Error::into_io)?;
        // S3 reports an expired session token as 400.
        if matches!(response.status().as_u16(), 400 | 401 | 403) {
            let renewed = self.credentials.get(SystemTime::now(), Some(&used))?;
            if renewed != used {
                response = send(Some(&renewed)).map_err(ureq::Error::into_io)?;
            }
        }
        self.check_region(&response)?;
        http::success(response)
    }

    /// S3's own message for a wrong region does not always name the right one.
    fn check_region(&self, response: &Response) -> io::Result<()> {
        let used = self.bucket.region();
        match http::header(response, "x-amz-bucket-region") {
            Some(region)
                if region != used && matches!(response.status().as_u16(), 301 | 307 | 400) =>
            {
                Err(invalid(format!(
                    "the bucket is in region {region}, not {used}; set AWS_REGION={region}"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Visits every object under a directory.
    ///
    /// # Errors
    /// If a request or the visitor fails.
    pub fn list(
        &self,
        directory: &str,
        mut visit: impl FnMut(BucketObject) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut seen = BTreeSet::new();
        self.list_current(directory, |object| {
            if self.legacy.is_some() {
                seen.insert(object.name.clone());
            }
            visit(object)
        })?;
        self.in_legacy(|legacy| {
            legacy.list_current(directory, |object| match seen.contains(&object.name) {
                true => Ok(()),
                false => visit(object),
            })
        })
        .map(drop)
    }

    /// Lists a directory without the legacy prefix.
    fn list_current(
        &self,
        directory: &str,
        mut visit: impl FnMut(BucketObject) -> io::Result<()>,
    ) -> io::Result<()> {
        let prefix = format!("{}/", self.full_key(directory)?);
        let mut next: Option<String> = None;
        for _ in 0..LIST_PAGES_MAX {
            let page = self.retrying(|| {
                text(self.request(|signer| {
                    let mut list = self.bucket.list_objects_v2(signer);
                    list.with_prefix(prefix.as_str());
                    list.query_mut().remove("encoding-type");
                    if let Some(token) = &next {
                        list.with_continuation_token(token.as_str());
                    }
                    self.agent.get(list.sign(SIGNED_FOR).as_str()).call()
                })?)
            })?;
            let page = ListObjectsV2::parse_response(&page)
                .map_err(|e| invalid(format!("the response is not a bucket listing: {e}")))?;
            for object in &page.contents {
                // Consoles create empty objects that end in a slash to represent directories.
                if let Some(name) = object.key.strip_prefix(&prefix)
                    && !object.key.ends_with('/')
                {
                    visit(BucketObject {
                        name: name.to_owned(),
                        size: object.size.unwrap_or(0),
                        modified: object.last_modified.and_then(|it| it.try_into().ok()),
                        etag: object.etag.clone(),
                    })?;
                }
            }
            next = page.next_continuation_token;
            if next.is_none() {
                return Ok(());
            }
        }
        Err(invalid("the bucket's listing has too many pages"))
    }

    /// Deletes an object, if it exists.
    ///
    /// # Errors
    /// If the request fails.
    pub fn delete(&self, key: &str) -> io::Result<()> {
        self.in_legacy(|legacy| legacy.delete(key))?;
        let key = self.full_key(key)?;
        let deleted = self.retrying(|| {
            self.request(|signer| {
                let url = self.bucket.delete_object(signer, &key).sign(SIGNED_FOR);
                self.agent.delete(url.as_str()).call()
            })
        });
        match deleted {
            Err(e) if http::error_status(&e) != Some(404) => Err(e),
            _ => Ok(()),
        }
    }

    /// Deletes every object under a directory.
    ///
    /// # Errors
    /// If a request fails.
    pub fn remove(&self, directory: &str) -> io::Result<()> {
        self.list(directory, |object| {
            self.delete(&format!("{directory}/{}", object.name))
        })
    }
}
