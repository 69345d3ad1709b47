//! Says what a schema says in the way that generators of clients understand.

use serde_json::{Value, json};

/// The keywords that belong to one type of several.
const OWN: [(&str, &[&str]); 2] = [
    ("array", &["items", "minItems", "maxItems"]),
    ("object", &["properties", "required"]),
];

/// Numbers get their width, which is 32 bits unless said, and a list of types becomes `oneOf`.
pub(super) fn rewrite(schema: &mut Value) {
    let Value::Object(keywords) = schema else {
        return;
    };
    let kinds = keywords.get("type").map_or(Vec::new(), |kind| {
        kind.as_array()
            .cloned()
            .unwrap_or_else(|| vec![kind.clone()])
    });
    match Vec::from_iter(
        kinds
            .iter()
            .filter_map(Value::as_str)
            .filter(|kind| *kind != "null"),
    )[..]
    {
        ["integer"] => drop(keywords.entry("format").or_insert("int64".into())),
        ["number"] => drop(keywords.entry("format").or_insert("double".into())),
        [] | [_] => {}
        _ => {
            keywords.remove("type");
            let each = kinds.iter().map(|kind| {
                let names = OWN
                    .iter()
                    .filter(|(of, _)| kind == of)
                    .flat_map(|(_, names)| *names);
                let own = names.filter_map(|name| Some((*name, keywords.remove(*name)?)));
                own.chain([("type", json!(kind))]).collect::<Value>()
            });
            let each = each.collect();
            keywords.insert("oneOf".to_owned(), each);
        }
    }
    for (keyword, inner) in &mut *keywords {
        match (keyword.as_str(), inner) {
            ("properties", Value::Object(fields)) => fields.values_mut().for_each(rewrite),
            ("oneOf" | "anyOf", Value::Array(each)) => each.iter_mut().for_each(rewrite),
            ("items" | "additionalProperties", inner) => rewrite(inner),
            _ => {}
        }
    }
    if let Some(Value::Array(each)) = keywords.get_mut("oneOf")
        && each.iter().any(|one| one["type"] == "object")
    {
        name_all_types(each);
    }
}

/// Python's generated class for a `oneOf` takes a dict, stays empty, and is sent as null. Of one that names all six types openapi-generator
/// makes a plain value instead; so the others are added, in a form that nothing matches.
fn name_all_types(each: &mut Vec<Value>) {
    for kind in ["array", "boolean", "integer", "number", "object", "string"] {
        if each.iter().all(|one| one["type"] != kind) {
            let mut never = json!({"type": kind, "not": {}});
            if kind == "array" {
                never["items"] = json!({});
            }
            each.push(never);
        }
    }
}
