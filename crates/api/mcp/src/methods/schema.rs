//! Embeds a method's input schema in the schema of its tool, as the argument `input`.

use serde_json::{Map, Value, json};

use super::PARAMETERS;
use crate::parameter;

/// Bytes of one method's schema in the tool list, which a model reads with every request.
const SCHEMA_MAX: usize = 8 << 10;
/// Many clients resolve references only to definitions at the root, so these keywords move there.
const DEFINITIONS: [&str; 2] = ["$defs", "definitions"];

/// Returns the schema of a tool's arguments. `input` is the JSON text of the method's schema.
pub(super) fn arguments(input: Option<&str>) -> Map<String, Value> {
    let mut tool = parameter::schema(PARAMETERS);
    let Some(text) = input else { return tool };
    let Some(mut input) = embeddable(text) else {
        tool["properties"]["input"]["description"] =
            "The method's input. get_agent_type returns its JSON Schema".into();
        return tool;
    };
    // Prism sends `null` for an absent input.
    let is_required = match &input["type"] {
        Value::String(only) => only != "null",
        Value::Array(types) => !types.contains(&json!("null")),
        _ => false,
    };
    if let Some(required) = tool["required"].as_array_mut() {
        required.extend(is_required.then(|| json!("input")));
    }
    // A schema with an `$id` is the base of its own references.
    let has_own_base = input["$id"].is_string();
    move_references(&mut input);
    if let Value::Object(fields) = &mut input {
        fields.shift_remove("$schema");
        // The tool has this description.
        fields.shift_remove("description");
        for name in DEFINITIONS.into_iter().filter(|_| !has_own_base) {
            tool.extend(fields.shift_remove_entry(name));
        }
    }
    tool["properties"]["input"] = input;
    tool
}

/// Model APIs refuse the whole tool list if one schema is not valid in the dialect 2020-12.
fn embeddable(text: &str) -> Option<Value> {
    let schema: Value = serde_json::from_str(text).ok()?;
    let is_current = (schema["$schema"].as_str()).is_none_or(|url| url.contains("/2020-12/"));
    (text.len() <= SCHEMA_MAX && schema.is_object() && is_current).then_some(schema)
}

/// Points a schema's references at its new place.
fn move_references(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(move_references),
        Value::Object(fields) if !fields.get("$id").is_some_and(Value::is_string) => {
            for (keyword, value) in fields {
                match (keyword.as_str(), value) {
                    ("$ref", Value::String(target)) => *target = moved(target),
                    // These hold data, and the keys of the next ones are names, not keywords.
                    ("const" | "default" | "enum" | "examples", _) => {}
                    (
                        "$defs" | "definitions" | "dependentSchemas" | "patternProperties"
                        | "properties",
                        Value::Object(named),
                    ) => named.values_mut().for_each(move_references),
                    (_, value) => move_references(value),
                }
            }
        }
        _ => {}
    }
}

fn moved(target: &str) -> String {
    let is_definition = |it: &str| DEFINITIONS.contains(&it.split('/').nth(1).unwrap_or_default());
    match target.strip_prefix('#') {
        Some(path) if path.is_empty() || (path.starts_with('/') && !is_definition(path)) => {
            format!("#/properties/input{path}")
        }
        _ => target.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tool(input: &Value) -> Value {
        Value::Object(arguments(Some(&input.to_string())))
    }

    #[test]
    fn an_input_is_required_only_if_it_cannot_be_null() {
        for (input, required) in [
            (json!({"type": "integer"}), json!(["key", "input"])),
            (json!({"type": ["object", "null"]}), json!(["key"])),
            (json!({}), json!(["key"])),
        ] {
            let tool = tool(&input);
            assert_eq!(tool["required"], required);
            assert_eq!(tool["properties"]["input"], input);
        }
    }

    #[test]
    fn references_keep_their_targets_and_data_stays_unchanged() {
        let tool = tool(&json!({
            "$defs": {"tree": {"items": {"$ref": "#"}}},
            "properties": {"default": {"$ref": "#/properties/b"}, "b": {"$ref": "#/$defs/tree"}},
            "examples": [{"$ref": "#"}],
        }));
        assert_eq!(tool["$defs"]["tree"]["items"]["$ref"], "#/properties/input");
        let expected = json!({
            "properties": {
                "default": {"$ref": "#/properties/input/properties/b"},
                "b": {"$ref": "#/$defs/tree"},
            },
            "examples": [{"$ref": "#"}],
        });
        assert_eq!(tool["properties"]["input"], expected);
    }

    #[test]
    fn a_schema_with_an_id_stays_whole() {
        let input = json!({"$id": "urn:tree", "$defs": {"a": {}}, "items": {"$ref": "#"}});
        assert_eq!(tool(&input)["properties"]["input"], input);
    }

    #[test]
    fn a_large_or_older_schema_is_replaced_by_a_hint() {
        for input in [
            json!({"const": "x".repeat(SCHEMA_MAX)}),
            json!({"$schema": "http://json-schema.org/draft-07/schema#", "items": [{}]}),
        ] {
            let shown = tool(&input)["properties"]["input"].to_string();
            assert!(shown.contains("get_agent_type") && shown.len() < 100);
        }
    }
}
