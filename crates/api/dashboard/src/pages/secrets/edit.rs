//! The forms that create and replace a secret.

use askama::Template;
use axum::extract::Request;
use axum::http::StatusCode;
use prism_api::{Op, SecretView, routes};
use prism_spec::SecretUse;

use super::LIST;
use super::upload::SecretUpload;
use crate::api::PageRequest;
use crate::pages::workloads::finish_change;
use crate::ui::Layout;
use crate::{PageContext, PageError, PageResult, format};

/// Has no field for the value, which is never sent back.
#[derive(Default, Template)]
#[template(path = "secrets/form.html")]
struct SecretForm {
    name: String,
    is_new: bool,
    users: String,
    notes: Vec<String>,
    error: Option<PageError>,
    back: String,
}

impl SecretForm {
    fn replacing(secret: &SecretView) -> Self {
        let unlink = secret.vault.as_ref().map(|source| {
            format!("The value comes from {source} in Vault. Replacing it stops the refreshes.")
        });
        Self {
            users: format::join(secret.users.iter().flatten()),
            name: secret.name.clone(),
            notes: Vec::from_iter(unlink),
            ..Self::default()
        }
    }

    fn respond(mut self, cx: &PageContext) -> PageResult {
        cx.require(Op::SecretSet)?;
        self.back = cx.url(LIST);
        let title = match self.is_new {
            true => "New secret".to_owned(),
            false => format!("Replace {}", self.name),
        };
        Layout::new(title)
            .subtitle(format!("In namespace {}", cx.submission_namespace()))
            .status_of(self.error.as_ref())
            .render(cx, &self)
    }
}

/// `condition` is the header that requires the secret to exist, or not to exist.
async fn store(
    cx: &PageContext,
    name: &str,
    value: Vec<u8>,
    condition: &'static str,
) -> PageResult<()> {
    let request = routes::SecretSet.at(name).header(condition, "*");
    let request = request.query("namespace", cx.submission_namespace());
    request.bytes(value).open(cx).await.map(drop)
}

pub(super) async fn blank_form(cx: PageContext) -> PageResult {
    let form = SecretForm {
        is_new: true,
        ..SecretForm::default()
    };
    form.respond(&cx)
}

pub(super) async fn create(cx: PageContext, request: Request) -> PageResult {
    let upload = SecretUpload::read(request).await?;
    let mut form = SecretForm {
        is_new: true,
        ..SecretForm::default()
    };
    // An invalid name may be a pasted NAME=VALUE, so it reaches neither the API's URL nor the page.
    if let Err(why) = SecretUse::check_name(&upload.name) {
        form.error = Some(PageError::invalid(why));
        return form.respond(&cx);
    }
    form.name.clone_from(&upload.name);
    let stored = async { store(&cx, &form.name, upload.value()?, "if-none-match").await };
    let Err(mut error) = stored.await else {
        return cx.redirect(&cx.url(LIST));
    };
    if error.status == StatusCode::PRECONDITION_FAILED {
        error.message = format!(
            "secret {} already exists; choose another name, or replace it from the list of secrets",
            form.name
        );
    }
    form.error = Some(error);
    form.respond(&cx)
}

async fn find(cx: &PageContext) -> PageResult<SecretView> {
    let request = routes::SecretGet.at(cx.param("name")).flag("users", true);
    let request = request.query("namespace", cx.submission_namespace());
    request.call(cx).await
}

pub(super) async fn replacement_form(cx: PageContext) -> PageResult {
    SecretForm::replacing(&find(&cx).await?).respond(&cx)
}

pub(super) async fn replace(cx: PageContext, request: Request) -> PageResult {
    let (upload, secret) = (SecretUpload::read(request).await?, find(&cx).await?);
    let stored = async { store(&cx, &secret.name, upload.value()?, "if-match").await };
    if let Err(error) = stored.await {
        let mut form = SecretForm::replacing(&secret);
        form.error = Some(error);
        return form.respond(&cx);
    }
    let reminder = (secret.in_use == Some(true)).then(|| {
        let users = secret.users.map_or("its users".to_owned(), format::join);
        format!("Running work keeps the old value until it restarts. This applies to {users}.")
    });
    finish_change(&cx, Vec::from_iter(reminder), cx.url(LIST))
}
