//! A query parameter's declared type decides which values are valid, whatever its name.

use prism_api::{Op, ParamKind, ROUTES, Route};
use prism_gateway::check_query;

#[test]
fn text_accepts_what_a_name_refuses() {
    for route in ROUTES {
        for param in route.query {
            let is_valid = check_query(route, &format!("{}=My%20app/v1", param.name)).is_ok();
            let is_text = matches!(
                param.kind,
                ParamKind::Text | ParamKind::Texts | ParamKind::Cursor
            );
            assert_eq!(is_valid, is_text, "{:?} {}", route.op, param.name);
        }
    }
}

/// An invalid namespace would otherwise select all namespaces.
#[test]
fn every_namespace_is_declared_as_a_name() {
    let params = ROUTES.iter().flat_map(|route| route.query);
    for param in params.filter(|param| param.name == "namespace") {
        assert_eq!(param.kind, ParamKind::Name, "{}", param.doc);
    }
}

#[test]
fn image_names_and_provider_groups_need_not_be_dns_labels() {
    for (op, query) in [
        (Op::BuildList, "name=team/app:v1"),
        (Op::OidcGroupRemove, "group=Platform%20Team"),
    ] {
        assert_eq!(check_query(Route::of(op), query), Ok(()));
    }
}

#[test]
fn the_openapi_document_has_a_pattern_only_for_names() {
    let document = prism_api::openapi("0");
    let has_pattern = |path: &str| {
        let all = document["paths"][path]["get"]["parameters"]
            .as_array()
            .unwrap();
        let name = all.iter().find(|param| param["name"] == "name").unwrap();
        name["schema"]["pattern"].is_string()
    };
    assert!(has_pattern("/api/v1/jobs"));
    assert!(!has_pattern("/api/v1/builds"));
}
