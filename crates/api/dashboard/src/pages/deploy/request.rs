//! Converts between the deploy form and its request, by the rules of `prismctl deploy --git`.

use prism_api::{AppBody, AppDeployView, GitRepository};
use prism_app::{SettingsPatch, default_name, entries, origin_of, parse_port, parse_volume_path};
use prism_compose::{EnvVariables, env_file_text};
use prism_project_source::{GitUrl, split_reference};
use prism_spec::AppSettings;
use prism_types::Name;
use serde_json::Value;

use crate::urls::segment;
use crate::{FormData, PageError, PageResult};

/// Form fields that set one text each.
const TEXT_SETTINGS: [(&str, &[&str]); 4] = [
    ("directory", &["build", "context"]),
    ("image", &["build", "image"]),
    ("command", &["command"]),
    ("health", &["health"]),
];
/// GitHub and GitLab accept a token with any user name.
const DEFAULT_USER: &str = "git";

pub(super) struct DeployRequest {
    pub(super) name: Name,
    pub(super) body: AppBody,
}

impl DeployRequest {
    pub(super) fn of(form: &FormData) -> PageResult<Self> {
        let (written, in_url) = split_reference(form.get("url").trim());
        let url = GitUrl::parse(written).map_err(PageError::invalid)?;
        // The parser takes anything else for a path in this server's working directory.
        if url.is_local() && url.as_str() != written {
            return Err(PageError::invalid(
                "expected a URL such as https://example.com/team/app.git",
            ));
        }
        let reference = match (form.text("branch"), in_url) {
            (Some(_), Some(_)) => {
                return Err(PageError::invalid(
                    "the branch is given twice; remove #REF from the URL",
                ));
            }
            (branch, in_url) => branch.or(in_url.map(str::to_owned)),
        };
        let name = form.optional("name")?;
        let body = AppBody {
            settings: Some(settings(form)?.to_value()),
            git: Some(GitRepository {
                url: with_credentials(written, &url, form)?,
                reference,
                ..GitRepository::default()
            }),
            origin: Some(origin_of(url.as_str().as_bytes())),
            private: Some(form.get("public").is_empty()),
            // Only an app that does not exist has no changes.
            version: Some(0),
            ..AppBody::default()
        };
        Ok(Self {
            name: name.unwrap_or_else(|| default_name(url.repository_name())),
            body,
        })
    }
}

pub(super) fn with_credentials(written: &str, url: &GitUrl, form: &FormData) -> PageResult<String> {
    let Some(token) = form.text("secret_token") else {
        return Ok(written.to_owned());
    };
    match url.as_str().split_once("://") {
        Some((scheme @ ("https" | "http"), rest)) => {
            let user = form.text("user");
            let user = segment(user.as_deref().unwrap_or(DEFAULT_USER));
            Ok(format!("{scheme}://{user}:{}@{rest}", segment(&token)))
        }
        _ => Err(PageError::invalid("an access token needs an HTTPS URL")),
    }
}

/// The typed URL without credentials. A malformed one is dropped if it may contain any.
pub(super) fn public_url(typed: &str) -> String {
    let typed = typed.trim();
    let (written, reference) = split_reference(typed);
    match (GitUrl::parse(written), reference) {
        (Ok(url), Some(reference)) if url.has_credentials() => format!("{url}#{reference}"),
        (Ok(url), None) if url.has_credentials() => url.to_string(),
        (Ok(url), _) if !url.is_local() && !reference.is_some_and(|it| it.contains('@')) => {
            typed.to_owned()
        }
        _ if typed.contains(['@', '?']) => String::new(),
        _ => typed.to_owned(),
    }
}

fn settings(form: &FormData) -> PageResult<AppSettings> {
    let invalid = |field: &str, why: &str| PageError::invalid(format!("{field}: {why}"));
    let none = AppSettings::default();
    let mut patch = SettingsPatch::new(&none);
    for (field, path) in TEXT_SETTINGS {
        patch.choose(path, form.text(field).as_deref());
    }
    let variables = form.text("variables").unwrap_or_default();
    let read = EnvVariables::parse("variables", &variables).map_err(PageError::invalid)?;
    if let Some(warning) = read.warnings.first() {
        let message = format!("{warning}; put a value that contains $ in single quotes");
        return Err(PageError::invalid(message));
    }
    if let Some(port) = form.text("port") {
        patch.set_port(parse_port(&port).map_err(|why| invalid("port", why))?);
    }
    for (name, value) in read.variables {
        patch.set_variable(&name, Some(value));
    }
    form.all("secrets").for_each(|name| patch.add_secret(name));
    let paths = form.get("volumes").lines().map(str::trim);
    for path in paths.filter(|it| !it.is_empty()) {
        patch.add_volume(&parse_volume_path(path).map_err(|why| invalid("volumes", why))?);
    }
    for server in form.all("with") {
        patch.add_server(server, &Value::Bool(true));
    }
    patch.expose(None, form.text("host").as_slice());
    patch.replace_list(&["network"], form.text("network").as_slice());
    Ok(patch.finish())
}

/// The form that would repeat a deploy, apart from its credentials and the opening of its port.
pub(super) fn form_of(deploy: &AppDeployView) -> FormData {
    let settings = deploy.settings.clone().unwrap_or_default();
    let text = |value: &Value| match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    };
    let list = |field: &str| Vec::from_iter(entries(&settings[field]).iter().filter_map(text));
    let table = |field: &str| settings[field].as_object().into_iter().flatten();
    let variables = table("env").filter_map(|(name, value)| Some((name.clone(), text(value)?)));
    let mut form = FormData::default()
        .with("url", Some(&deploy.url))
        .with("branch", deploy.reference.as_ref())
        .with("name", Some(&deploy.name))
        .with("port", text(&settings["port"]))
        .with("variables", Some(env_file_text(&variables.collect())))
        .with("volumes", Some(list("volumes").join("\n")))
        .with("host", list("routes").first())
        .with("network", list("network").first());
    for (field, path) in TEXT_SETTINGS {
        form = form.with(field, text(path.iter().fold(&settings, |it, key| &it[key])));
    }
    for name in list("secrets") {
        form = form.with("secrets", Some(name));
    }
    table("with").fold(form, |form, (name, _)| form.with("with", Some(name)))
}
