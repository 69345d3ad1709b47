//! Uploads files. Each request is signed separately, so an upload can outlast its credentials.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use prism_http::{self as http, retrying};
use rusty_s3::actions::CreateMultipartUpload;
use rusty_s3::{Credentials, S3Action};
use url::Url;

use super::{Bucket, SIGNED_FOR, text};

/// A larger file is uploaded in parts of this size, or in 10,000 parts.
const PART: u64 = 64 << 20;

impl Bucket {
    /// Uploads a file, unless the key exists.
    ///
    /// # Errors
    /// If a request fails or the file is unreadable.
    pub fn put(&self, key: &str, path: &Path) -> io::Result<()> {
        let full_key = self.full_key(key)?;
        let found = self.request(|signer| {
            let url = self.bucket.head_object(signer, &full_key).sign(SIGNED_FOR);
            self.agent.head(url.as_str()).call()
        });
        found.map(drop).or_else(|_| self.overwrite(key, path))
    }

    /// Uploads a file, replacing any object with that key.
    ///
    /// # Errors
    /// If a request fails or the file is unreadable.
    pub fn overwrite(&self, key: &str, path: &Path) -> io::Result<()> {
        let (key, file) = (self.full_key(key)?, File::open(path)?);
        let size = file.metadata()?.len();
        if size <= PART {
            let sent = self.send(&file, 0, size, |signer| {
                self.bucket.put_object(signer, &key).sign(SIGNED_FOR)
            });
            return sent.map(drop);
        }
        let created = retrying(|| {
            text(self.request(|signer| {
                let url = self
                    .bucket
                    .create_multipart_upload(signer, &key)
                    .sign(SIGNED_FOR);
                self.agent.post(url.as_str()).send(&[][..])
            })?)
        })?;
        let created = CreateMultipartUpload::parse_response(&created).map_err(io::Error::other)?;
        let upload = created.upload_id();
        self.put_parts(&key, upload, &file, size).inspect_err(|_| {
            // If this fails too, the parts are left to the bucket's lifecycle rules.
            let _ = self.request(|signer| {
                let abort = self.bucket.abort_multipart_upload(signer, &key, upload);
                self.agent.delete(abort.sign(SIGNED_FOR).as_str()).call()
            });
        })
    }

    fn put_parts(&self, key: &str, upload: &str, file: &File, size: u64) -> io::Result<()> {
        let each = PART.max(size.div_ceil(10_000));
        let mut tags: Vec<String> = Vec::new();
        for (number, offset) in (1..).zip((0..size).step_by(each as usize)) {
            tags.push(self.send(file, offset, each.min(size - offset), |signer| {
                self.bucket
                    .upload_part(signer, key, number, upload)
                    .sign(SIGNED_FOR)
            })?);
        }
        retrying(|| {
            let response = self.request(|signer| {
                let tags = tags.iter().map(String::as_str);
                let complete = self
                    .bucket
                    .complete_multipart_upload(signer, key, upload, tags);
                let (url, body) = (complete.sign(SIGNED_FOR), complete.body());
                self.agent.post(url.as_str()).send(&body)
            })?;
            // This request can fail with a status of 200.
            match text(response)?.contains("<Error>") {
                true => Err(io::Error::other(
                    "the bucket could not complete the multipart upload",
                )),
                false => Ok(()),
            }
        })
    }

    /// Sends a range of a file and returns its `ETag`.
    fn send(
        &self,
        file: &File,
        offset: u64,
        length: u64,
        url: impl Fn(Option<&Credentials>) -> Url,
    ) -> io::Result<String> {
        let response = retrying(|| {
            self.request(|signer| {
                let mut reader = file;
                reader.seek(SeekFrom::Start(offset))?;
                let request = self
                    .agent
                    .put(url(signer).as_str())
                    .header("content-length", length);
                request.send(ureq::SendBody::from_reader(&mut reader.take(length)))
            })
        })?;
        Ok(http::header(&response, "etag")
            .unwrap_or_default()
            .to_owned())
    }
}
