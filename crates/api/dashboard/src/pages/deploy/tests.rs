//! Tests of the deploy form's request.

use prism_api::{AppDeployView, Described};
use serde_json::json;

use super::request::{DeployRequest, form_of, public_url};
use crate::FormData;

const URL: &str = "https://git.example.com/team/My_Shop.git";

fn form(fields: &[(&str, &str)]) -> FormData {
    let add = |form: FormData, (name, value): &(&str, &str)| form.with(name, Some(value));
    fields.iter().fold(FormData::default(), add)
}

#[test]
fn a_url_alone_creates_a_private_app_and_cannot_change_an_existing_one() {
    let DeployRequest { name, body } = DeployRequest::of(&form(&[("url", URL)])).unwrap();
    assert_eq!(name.as_str(), "my-shop");
    assert_eq!((body.version, body.private), (Some(0), Some(true)));
    assert_eq!(body.settings, Some(json!({})));
}

#[test]
fn a_retry_has_the_same_settings() {
    let first = form(&[
        ("url", URL),
        ("directory", "web"),
        ("port", "81"),
        ("variables", "A='$1'\r\nB=\"two\r\nlines\""),
        ("secrets", "a"),
        ("secrets", "b"),
        ("volumes", "/data\r\n/cache"),
        ("with", "postgres"),
        ("host", "shop.example"),
        ("network", "internet"),
    ]);
    let settings = DeployRequest::of(&first).unwrap().body.settings;
    let env = &settings.as_ref().unwrap()["env"];
    assert_eq!((&env["A"], &env["B"]), (&json!("$1"), &json!("two\nlines")));
    let failed = AppDeployView {
        url: URL.to_owned(),
        name: "shop".to_owned(),
        settings: settings.clone(),
        ..AppDeployView::sample()
    };
    let second = DeployRequest::of(&form_of(&failed)).unwrap();
    assert_eq!(second.body.settings, settings);
}

#[test]
fn input_that_would_change_silently_is_refused() {
    for field in [
        ("variables", "PASSWORD=a$b"),
        ("url", "git.example.com/team/shop"),
        ("volumes", "data"),
    ] {
        assert!(
            DeployRequest::of(&form(&[field, ("url", URL)])).is_err(),
            "{field:?}"
        );
    }
}

#[test]
fn a_token_is_escaped_and_does_not_change_the_origin() {
    let body = |token| {
        let request = DeployRequest::of(&form(&[("url", URL), ("secret_token", token)]));
        request.unwrap().body
    };
    assert_eq!(body("a/@b").origin, body("").origin);
    assert_eq!(
        body("a/@b").git.unwrap().url,
        "https://git:a%2F%40b@git.example.com/team/My_Shop.git"
    );
}

#[test]
fn credentials_in_a_url_are_not_sent_back() {
    for (typed, shown) in [
        (
            "https://a:hunter2@h.example/x#main",
            "https://h.example/x#main",
        ),
        ("https://a:hunter/2@h.example/x", ""),
        ("https://a:12#hunter2@h.example/x", ""),
        ("git@h.example:x.git", "git@h.example:x.git"),
    ] {
        assert_eq!(public_url(typed), shown);
    }
}
