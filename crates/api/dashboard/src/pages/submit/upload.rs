//! Reads the multipart form with a spec and its files.

use std::collections::BTreeMap;

use axum::extract::Request;
use bytes::Bytes;
use multer::Multipart;
use prism_compose::decode_text;
use prism_spec::limits::{CONTENTS_MAX, FILES_MAX};

use super::SPEC_NAME;
use super::problem::Problem;
use crate::PageError;

#[derive(Default)]
pub(super) struct SpecForm {
    pub(super) text: String,
    /// The name and content of a file that replaces `text`.
    pub(super) file: Option<(String, Bytes)>,
    pub(super) attachments: BTreeMap<String, Bytes>,
    pub(super) stack: String,
    pub(super) accepts_data_loss: bool,
}

impl SpecForm {
    pub(super) async fn read(request: Request) -> Result<Self, PageError> {
        let parts = crate::body::multipart(request, CONTENTS_MAX).map_err(unreadable)?;
        crate::body::with_timeout(Self::read_parts(parts)).await
    }

    async fn read_parts(mut parts: Multipart<'static>) -> Result<Self, PageError> {
        let mut form = Self::default();
        while let Some(part) = parts.next_field().await.map_err(unreadable)? {
            let field = part.name().unwrap_or_default().to_owned();
            let file_name = crate::body::file_name(&part);
            let content = part.bytes().await.map_err(unreadable)?;
            match (field.as_str(), file_name) {
                ("spec", _) => {
                    form.text = decode_text(SPEC_NAME, &content).map_err(PageError::invalid)?
                }
                ("stack", _) => form.stack = String::from_utf8_lossy(&content).trim().to_owned(),
                (crate::pages::impact::ACCEPT, _) => form.accepts_data_loss = content == "true",
                ("file", Some(name)) => form.file = Some((name, content)),
                ("attachments", Some(name)) => form.attach(name, content)?,
                _ => {}
            }
        }
        Ok(form)
    }

    fn attach(&mut self, name: String, content: Bytes) -> Result<(), PageError> {
        if self.attachments.len() == FILES_MAX {
            return Err(PageError::invalid(format!(
                "more than {FILES_MAX} files are attached; submit with prismctl"
            )));
        }
        match self.attachments.insert(name.clone(), content) {
            Some(_) => Err(PageError::invalid(format!(
                "two attachments are named {name:?}; rename one"
            ))),
            None => Ok(()),
        }
    }

    /// Replaces the text with the chosen file, if there is one.
    pub(super) fn decode(&mut self) -> Result<(), Problem> {
        if let Some((name, content)) = self.file.take() {
            self.text = decode_text(&name, &content).map_err(Problem::new)?;
        }
        Ok(())
    }

    /// Whether the spec has a top-level key. Also works for YAML that only the Compose parser accepts.
    pub(super) fn has_key(&self, key: &str) -> bool {
        let prefix = format!("{key}:");
        self.text.lines().any(|line| line.starts_with(&prefix))
            || prism_spec::locate_field(SPEC_NAME, self.text.as_bytes(), key).line > 0
    }
}

fn unreadable(error: multer::Error) -> PageError {
    PageError::invalid(match error {
        multer::Error::StreamSizeExceeded { .. } => format!(
            "the files exceed {} MiB; submit with prismctl",
            CONTENTS_MAX >> 20
        ),
        error => format!("cannot read the form: {error}"),
    })
}
