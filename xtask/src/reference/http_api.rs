//! Generates the HTTP API reference from the OpenAPI document.

use std::collections::BTreeMap;

use serde_json::Value;

use super::markdown::{code, escape, heading_link, table};

const INTRODUCTION: &str = "# HTTP API reference

Every server also provides this reference as an OpenAPI 3.1 document at `/openapi.json`.
Authenticate with `Authorization: Bearer TOKEN`. Errors return an [ErrorBody](#errorbody).
See [API conventions](api-conventions.md) for pagination, idempotency and streaming.
A *beam* is one trial of a sweep, and an *exec* is one command run in a sandbox.

";

/// Schemas that the spec pages document.
const SPEC_SCHEMAS: [(&str, &str); 10] = [
    ("JobSubmission", "job-spec.md"),
    ("SweepSubmission", "sweep-spec.md"),
    ("SandboxSubmission", "sandbox-spec.md"),
    ("WorkloadSubmission", "workload-spec.md"),
    ("AgentSubmission", "agent-spec.md"),
    ("PoolSubmission", "pool-spec.md"),
    ("Command", "job-spec.md"),
    ("ResourceRequest", "job-spec.md"),
    ("SubmittedFile", "job-spec.md"),
    ("SubmittedProgram", "sweep-spec.md"),
];

/// Returns the page.
pub fn page(document: &Value) -> String {
    let mut topics: BTreeMap<String, String> = BTreeMap::new();
    let mut headers = BTreeMap::new();
    for (path, methods) in entries(&document["paths"]) {
        for (method, details) in entries(methods) {
            let mut topic = text(&details["tags"][0]).replace(['_', '-'], " ");
            if let Some(initial) = topic.get_mut(..1) {
                initial.make_ascii_uppercase();
            }
            *topics.entry(topic).or_default() += &format!(
                "### `{} {path}`\n\n{}",
                method.to_uppercase(),
                operation(details)
            );
            headers
                .extend(parameters(details, "header").map(|h| (text(&h["name"]), description(h))));
        }
    }
    let headers = headers.into_iter().map(|(name, text)| [code(name), text]);
    let schemas = entries(&document["components"]["schemas"])
        .filter(|(name, _)| spec_page(name).is_none())
        .map(|(name, schema)| definition(name, schema));
    let mut sections = Vec::from_iter(topics);
    sections.push((
        "Request headers".into(),
        table(["Header", "Description"], headers),
    ));
    sections.push(("Schemas".into(), schemas.collect()));
    let contents = join(sections.iter().map(|(title, _)| heading_link(title)), ", ");
    let mut page = format!("{INTRODUCTION}Contents: {contents}.\n\n");
    for (title, body) in sections {
        page += &format!("## {title}\n\n{body}");
    }
    page
}

fn operation(details: &Value) -> String {
    let mut out = format!("{}.\n\n", escape(text(&details["summary"])));
    out += &match (text(&details["x-role"]), text(&details["x-reach"])) {
        ("", _) => "- No token required\n".to_owned(),
        (role, "cluster") => format!("- Minimum role: `{role}`, for all namespaces\n"),
        (role, _) => format!("- Minimum role: `{role}`\n"),
    };
    let headers = join(
        parameters(details, "header").map(|h| code(text(&h["name"]))),
        ", ",
    );
    if !headers.is_empty() {
        out += &format!("- Optional headers: {headers}\n");
    }
    if let Some(body) = details.get("requestBody") {
        let label = if body["required"] == true {
            "Body"
        } else {
            "Optional body"
        };
        out += &format!("- {label}: {}\n", content(body));
    }
    for (status, response) in entries(&details["responses"]).filter(|(s, _)| *s != "default") {
        out += &format!("- Response {status}: {}", content(response));
        if response["description"] != details["summary"] {
            out += &format!(". {}", description(response));
        }
        out.push('\n');
    }
    let rows = parameters(details, "query").map(|p| {
        [
            field_name(text(&p["name"]), p["required"] == true),
            type_name(&p["schema"]),
            description(p),
        ]
    });
    out + "\n" + &table(["Query parameter", "Type", "Description"], rows)
}

fn content(body: &Value) -> String {
    if body["content"].is_null() {
        return "no body".to_owned();
    }
    let forms = entries(&body["content"]).map(|(media, form)| match &form["schema"] {
        schema if media == "application/json" => type_name(schema),
        schema if schema["$ref"].is_string() => format!("`{media}` of {}", type_name(schema)),
        _ => code(media),
    });
    join(forms, " or ")
}

fn definition(name: &str, schema: &Value) -> String {
    let mut out = format!("### {name}\n\n");
    if schema["description"].is_string() {
        out += &format!("{}\n\n", description(schema));
    }
    if schema["properties"].is_null() {
        out += &format!("Values: {}.\n\n", type_name(schema));
    }
    let rows = entries(&schema["properties"]).map(|(name, field)| {
        let required = items(&schema["required"]).any(|other| other == name);
        [
            field_name(name, required),
            type_name(field),
            description(field),
        ]
    });
    out + &table(["Field", "Type", "Description"], rows)
}

fn field_name(name: &str, required: bool) -> String {
    code(name) + if required { " (required)" } else { "" }
}

fn type_name(schema: &Value) -> String {
    if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
        return spec_page(name)
            .map_or_else(|| heading_link(name), |page| format!("[{name}]({page})"));
    }
    if let Some(values) = schema.get("enum") {
        return join(items(values).map(|value| code(text(value))), ", ");
    }
    if let Some(forms) = schema.get("anyOf").or(schema.get("oneOf")) {
        return join(items(forms).map(type_name), " or ");
    }
    let values = &schema["additionalProperties"];
    let name = |kind: &Value| match text(kind) {
        "array" => format!("list of {}", type_name(&schema["items"])),
        "object" if values.is_object() => format!("map of {}", type_name(values)),
        "" if schema["not"].is_object() => "string or number".to_owned(),
        "" => "any".to_owned(),
        other => other.to_owned(),
    };
    match &schema["type"] {
        Value::Array(kinds) => join(kinds.iter().map(name), " or "),
        kind => name(kind),
    }
}

fn spec_page(schema: &str) -> Option<&'static str> {
    SPEC_SCHEMAS
        .into_iter()
        .find_map(|(name, page)| (name == schema).then_some(page))
}

fn parameters<'a>(operation: &'a Value, location: &'a str) -> impl Iterator<Item = &'a Value> {
    items(&operation["parameters"]).filter(move |parameter| parameter["in"] == location)
}

/// Returns the description, with the value format if a parameter's schema gives one.
fn description(value: &Value) -> String {
    let own = escape(text(&value["description"]));
    match text(&value["schema"]["description"]) {
        "" => own,
        format => format!("{own}: {format}"),
    }
}

pub(super) fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn join(parts: impl Iterator<Item = String>, separator: &str) -> String {
    Vec::from_iter(parts).join(separator)
}
