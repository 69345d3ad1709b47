//! The forms that add a repository and change its passphrase. Neither sends a credential back.

use askama::Template;
use prism_api::{Op, PassphraseBody, RepositoryBody, routes};
use prism_types::{Labels, Name};

use super::LIST;
use crate::api::PageRequest;
use crate::pages::workloads::finish_change;
use crate::ui::Layout;
use crate::{FormData, PageContext, PageError, PageResult};

/// The form's field for each setting of a bucket.
const BUCKET_FIELDS: [(&str, &str); 4] = [
    ("access_key", "AWS_ACCESS_KEY_ID"),
    ("secret_key", "AWS_SECRET_ACCESS_KEY"),
    ("region", "AWS_REGION"),
    ("endpoint", "AWS_ENDPOINT_URL"),
];

#[derive(Default, Template)]
#[template(path = "volumes/repository.html")]
struct RepositoryForm {
    /// The repository whose passphrase changes; `None` for a new one.
    existing: Option<String>,
    form: FormData,
    error: Option<PageError>,
}

impl RepositoryForm {
    /// A URL with `@` may contain credentials.
    fn typed(&self, field: &str) -> &str {
        Some(self.form.get(field))
            .filter(|it| !it.contains('@'))
            .unwrap_or_default()
    }

    fn respond(self, cx: &PageContext) -> PageResult {
        let (op, title) = match &self.existing {
            Some(name) => (
                Op::RepositoryPassphrase,
                format!("Change the passphrase of {name}"),
            ),
            None => (Op::RepositoryPut, "Add a repository".to_owned()),
        };
        cx.require(op)?;
        Layout::new(title)
            .crumb("Repositories", cx.url(LIST))
            .status_of(self.error.as_ref())
            .render(cx, &self)
    }
}

/// A typing error would go unnoticed until a recovery, so the passphrase is entered twice.
fn passphrase(form: &FormData) -> PageResult<String> {
    match form.get("secret_passphrase") {
        typed if typed == form.get("secret_repeated") => Ok(typed.to_owned()),
        _ => Err(PageError::invalid("the two passphrases differ")),
    }
}

fn body_of(form: &FormData) -> PageResult<RepositoryBody> {
    let given = BUCKET_FIELDS.into_iter();
    let given = given.filter_map(|(field, name)| Some((name.to_owned(), form.text(field)?)));
    Ok(RepositoryBody {
        location: form.text("location").unwrap_or_default(),
        passphrase: passphrase(form)?,
        variables: Some(Labels::from_iter(given)).filter(|it| !it.is_empty()),
    })
}

pub(super) async fn blank_form(cx: PageContext) -> PageResult {
    RepositoryForm::default().respond(&cx)
}

async fn put_new(cx: &PageContext, form: &FormData) -> PageResult<Vec<String>> {
    let (name, body): (Name, _) = (form.parse("name")?, body_of(form)?);
    let request = routes::RepositoryPut.at(name.as_str()).json(&body);
    request.flag("only_new", true).warnings(cx).await
}

pub(super) async fn add(cx: PageContext, form: FormData) -> PageResult {
    match put_new(&cx, &form).await {
        Ok(warnings) => finish_change(&cx, warnings, cx.url(LIST)),
        Err(error) => {
            let page = RepositoryForm {
                existing: None,
                form,
                error: Some(error),
            };
            page.respond(&cx)
        }
    }
}

fn passphrase_page(cx: &PageContext, error: Option<PageError>) -> PageResult {
    let page = RepositoryForm {
        existing: Some(cx.param("name").to_owned()),
        form: FormData::default(),
        error,
    };
    page.respond(cx)
}

pub(super) async fn passphrase_form(cx: PageContext) -> PageResult {
    passphrase_page(&cx, None)
}

pub(super) async fn change_passphrase(cx: PageContext, form: FormData) -> PageResult {
    let send = async {
        let passphrase = passphrase(&form)?;
        let request = routes::RepositoryPassphrase.at(cx.param("name"));
        request
            .json(&PassphraseBody { passphrase })
            .warnings(&cx)
            .await
    };
    match send.await {
        Ok(warnings) => finish_change(&cx, warnings, cx.url(LIST)),
        Err(error) => passphrase_page(&cx, Some(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_keeps_its_spaces_and_must_be_repeated() {
        let typed = |text: &str| passphrase(&FormData::decode(text.as_bytes()).unwrap()).ok();
        let same = typed("secret_passphrase=+a+&secret_repeated=+a+");
        assert_eq!(same.as_deref(), Some(" a "));
        assert_eq!(typed("secret_passphrase=a&secret_repeated=b"), None);
    }

    #[test]
    fn a_refused_form_returns_without_its_credentials() {
        let typed = b"name=main&location=https://a:hunter2@b/c&secret_key=hunter2&secret_passphrase=hunter2&secret_repeated=hunter2";
        let page = RepositoryForm {
            form: FormData::decode(typed).unwrap(),
            ..RepositoryForm::default()
        };
        let html = page.to_string();
        assert!(html.contains(r#"value="main""#) && !html.contains("hunter2"));
    }
}
