//! Reads a secret's value from a text field or a file.

use axum::extract::Request;
use prism_spec::limits::SECRET_MAX;

use crate::{PageError, PageResult, body};

/// Line breaks double in size on the way, and the form has other parts.
const FORM_MAX: usize = 4 * SECRET_MAX;

#[derive(Default)]
pub(super) struct SecretUpload {
    pub(super) name: String,
    text: String,
    file: Option<Vec<u8>>,
}

impl SecretUpload {
    pub(super) async fn read(request: Request) -> PageResult<Self> {
        let mut parts = body::multipart(request, FORM_MAX as u64).map_err(unreadable)?;
        body::with_timeout(async move {
            let mut upload = Self::default();
            while let Some(part) = parts.next_field().await.map_err(unreadable)? {
                let field = part.name().unwrap_or_default().to_owned();
                let is_file = body::file_name(&part).is_some();
                let content = part.bytes().await.map_err(unreadable)?;
                let text = || {
                    str::from_utf8(&content)
                        .map_err(|_| PageError::invalid("the form is not valid UTF-8"))
                };
                match field.as_str() {
                    "name" => text()?.trim().clone_into(&mut upload.name),
                    // Browsers send each line break of a text area as CRLF.
                    "secret_value" => upload.text = text()?.replace("\r\n", "\n"),
                    "secret_file" if is_file => upload.file = Some(content.to_vec()),
                    _ => {}
                }
            }
            Ok(upload)
        })
        .await
    }

    pub(super) fn value(self) -> PageResult<Vec<u8>> {
        let value = match self.file {
            None => self.text.into_bytes(),
            Some(content) if self.text.is_empty() => content,
            Some(_) => {
                return Err(PageError::invalid(
                    "enter a value or choose a file, not both",
                ));
            }
        };
        match value.trim_ascii() {
            [] => Err(PageError::invalid("the value is empty")),
            _ => Ok(value),
        }
    }
}

/// The parser's own messages can quote the form.
fn unreadable(error: multer::Error) -> PageError {
    PageError::invalid(match error {
        multer::Error::StreamSizeExceeded { .. } => {
            format!("a secret can be at most {} KiB", SECRET_MAX >> 10)
        }
        _ => "cannot read the form; send it again".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn value(text: &str, file: Option<&str>) -> Option<String> {
        let part = "--x\r\nContent-Disposition: form-data; name=";
        let body = format!(
            "{part}\"secret_value\"\r\n\r\n{text}\r\n{part}\"secret_file\"; filename=\"{}\"\r\n\r\n{}\r\n--x--\r\n",
            file.map_or("", |_| "key"),
            file.unwrap_or_default()
        );
        let request = Request::post("/").header("content-type", "multipart/form-data; boundary=x");
        let upload = SecretUpload::read(request.body(body.into()).unwrap()).await;
        Some(String::from_utf8(upload.unwrap().value().ok()?).unwrap())
    }

    #[tokio::test]
    async fn text_loses_only_the_browsers_carriage_returns_and_a_file_stays_exact() {
        assert_eq!(value(" a\r\nb\r\n", None).await.unwrap(), " a\nb\n");
        assert_eq!(value("", Some("a\r\nb\r\n")).await.unwrap(), "a\r\nb\r\n");
    }

    #[tokio::test]
    async fn exactly_one_value_is_required() {
        assert_eq!(value("a", Some("b")).await, None);
        assert_eq!(value(" \r\n", None).await, None);
    }
}
