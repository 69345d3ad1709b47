//! Client for S3-compatible buckets.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;

use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use url::Url;

use crate::files::invalid;
use prism_http::{self as http, Response, retrying};

const SIGNED_FOR: Duration = Duration::from_secs(3_600);
/// A larger file goes in parts of this size, or in 10,000.
const PART: u64 = 64 << 20;

/// One, with the folder in it that is Prism's.
#[derive(Clone, Debug)]
pub struct Bucket {
    bucket: rusty_s3::Bucket,
    prefix: String,
    credentials: Credentials,
    agent: ureq::Agent,
}

fn answer(sent: Result<Response, ureq::Error>) -> io::Result<Response> {
    http::success(sent.map_err(ureq::Error::into_io)?)
}

fn text(sent: Result<Response, ureq::Error>) -> io::Result<String> {
    String::from_utf8(http::body(answer(sent)?, 8 << 20)?).map_err(io::Error::other)
}

impl Bucket {
    /// `s3://NAME[/FOLDER]` or `https://HOST/NAME[/FOLDER]`, with the usual `AWS_` variables.
    ///
    /// # Errors
    /// What is wrong or missing.
    pub fn new(text: &str) -> Result<Self, String> {
        let variable = |names: [&str; 2]| {
            names
                .iter()
                .find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
        };
        let region = variable(["AWS_REGION", "AWS_DEFAULT_REGION"])
            .unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = variable(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])
            .unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let whole = text.strip_prefix("s3://").map_or(text.to_owned(), |rest| {
            format!("{}/{rest}", endpoint.trim_end_matches('/'))
        });
        let wrong = || "expected s3://NAME/FOLDER or https://HOST/NAME/FOLDER".to_owned();
        let mut url = Url::parse(&whole).map_err(|_| wrong())?;
        let path = format!("{}/", url.path().trim_matches('/'));
        let (name, prefix) = path
            .split_once('/')
            .filter(|(name, _)| !name.is_empty())
            .ok_or_else(wrong)?;
        url.set_path("");
        Ok(Self {
            agent: http::agent(&url, Vec::new()),
            bucket: rusty_s3::Bucket::new(url, UrlStyle::Path, name.to_owned(), region)
                .map_err(|_| wrong())?,
            prefix: prefix.to_owned(),
            credentials: Credentials::from_env()
                .ok_or("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set")?,
        })
    }

    /// Uploads a file, unless it is there.
    ///
    /// # Errors
    /// The bucket's, or the disk's.
    pub fn put(&self, key: &str, path: &Path) -> io::Result<()> {
        let (key, signer, file) = (
            format!("{}{key}", self.prefix),
            Some(&self.credentials),
            File::open(path)?,
        );
        let size = file.metadata()?.len();
        if answer(
            self.agent
                .head(
                    self.bucket
                        .head_object(signer, &key)
                        .sign(SIGNED_FOR)
                        .as_str(),
                )
                .call(),
        )
        .is_ok()
        {
            return Ok(());
        }
        if size <= PART {
            return self
                .send(
                    &self.bucket.put_object(signer, &key).sign(SIGNED_FOR),
                    &file,
                    0,
                    size,
                )
                .map(drop);
        }
        let url = self
            .bucket
            .create_multipart_upload(signer, &key)
            .sign(SIGNED_FOR);
        let begun = retrying(|| text(self.agent.post(url.as_str()).send(&[][..])))?;
        let begun = CreateMultipartUpload::parse_response(&begun).map_err(io::Error::other)?;
        self.put_parts(&key, begun.upload_id(), &file, size)
            .inspect_err(|_| {
                let url = self
                    .bucket
                    .abort_multipart_upload(signer, &key, begun.upload_id())
                    .sign(SIGNED_FOR);
                let _left_to_the_buckets_own_rule = self.agent.delete(url.as_str()).call();
            })
    }

    fn put_parts(&self, key: &str, upload: &str, file: &File, size: u64) -> io::Result<()> {
        let (each, signer, mut tags) = (
            PART.max(size.div_ceil(10_000)),
            Some(&self.credentials),
            Vec::new(),
        );
        for (number, offset) in (1..).zip((0..size).step_by(each as usize)) {
            let url = self
                .bucket
                .upload_part(signer, key, number, upload)
                .sign(SIGNED_FOR);
            tags.push(self.send(&url, file, offset, each.min(size - offset))?);
        }
        let complete = self.bucket.complete_multipart_upload(
            signer,
            key,
            upload,
            tags.iter().map(String::as_str),
        );
        let (url, body) = (complete.sign(SIGNED_FOR), complete.body());
        // This one may fail with a status of 200.
        retrying(
            || match text(self.agent.post(url.as_str()).send(&body))?.contains("<Error>") {
                true => Err(io::Error::other(
                    "the bucket could not complete the multipart upload",
                )),
                false => Ok(()),
            },
        )
    }

    /// Answers the `ETag`.
    fn send(&self, url: &Url, mut file: &File, offset: u64, length: u64) -> io::Result<String> {
        retrying(|| {
            file.seek(SeekFrom::Start(offset))?;
            let request = self
                .agent
                .put(url.as_str())
                .header("content-length", length);
            let sent = answer(request.send(ureq::SendBody::from_reader(&mut file.take(length))))?;
            Ok(http::header(&sent, "etag").unwrap_or_default().to_owned())
        })
    }

    /// At most `length` bytes of an object, from an offset within it.
    ///
    /// # Errors
    /// `NotFound`, or the bucket's.
    pub fn get(&self, key: &str, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let url = self
            .bucket
            .get_object(Some(&self.credentials), &format!("{}{key}", self.prefix))
            .sign(SIGNED_FOR);
        let range = format!(
            "bytes={offset}-{}",
            offset.saturating_add(length.max(1) - 1)
        );
        retrying(
            || match answer(self.agent.get(url.as_str()).header("range", &range).call())? {
                whole if offset > 0 && whole.status() != 206 => {
                    Err(invalid("the bucket does not support range requests"))
                }
                part => http::body(part, length),
            },
        )
    }

    /// Removes all objects in a folder.
    ///
    /// # Errors
    /// The bucket's.
    pub fn remove(&self, folder: &str) -> io::Result<()> {
        let (prefix, signer) = (format!("{}{folder}/", self.prefix), Some(&self.credentials));
        let mut list = self.bucket.list_objects_v2(signer);
        list.with_prefix(&prefix);
        list.query_mut().remove("encoding-type");
        loop {
            let page = retrying(|| text(self.agent.get(list.sign(SIGNED_FOR).as_str()).call()))?;
            let page = ListObjectsV2::parse_response(&page).map_err(io::Error::other)?;
            for object in page
                .contents
                .iter()
                .filter(|object| object.key.starts_with(&prefix))
            {
                let url = self
                    .bucket
                    .delete_object(signer, &object.key)
                    .sign(SIGNED_FOR);
                retrying(|| answer(self.agent.delete(url.as_str()).call()))?;
            }
            match page.next_continuation_token.filter(|next| !next.is_empty()) {
                Some(next) => list.with_continuation_token(next),
                None => return Ok(()),
            }
        }
    }
}
