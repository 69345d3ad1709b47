//! Tool parameters. One declaration gives both the JSON Schema and the validation.

use serde_json::{Map, Value, json};

use crate::error::{ToolError, ToolResult};

#[derive(Clone, Copy)]
pub(crate) enum ValueType {
    Text,
    /// A string that is not empty.
    Name,
    /// An integer from 0.
    Count,
    Choice(&'static [&'static str]),
    Object,
    /// Any JSON value.
    Any,
}

impl ValueType {
    fn schema(self) -> Value {
        match self {
            Self::Text => json!({"type": "string"}),
            Self::Name => json!({"type": "string", "minLength": 1}),
            Self::Count => json!({"type": "integer", "minimum": 0}),
            Self::Choice(words) => json!({"type": "string", "enum": words}),
            Self::Object => json!({"type": "object", "additionalProperties": true}),
            Self::Any => json!({}),
        }
    }

    fn accepts(self, value: &Value) -> bool {
        match self {
            Self::Text => value.is_string(),
            Self::Name => value.as_str().is_some_and(|text| !text.is_empty()),
            Self::Count => value.is_u64(),
            Self::Choice(words) => value.as_str().is_some_and(|text| words.contains(&text)),
            Self::Object => value.is_object(),
            Self::Any => true,
        }
    }
}

pub(crate) struct Parameter {
    name: &'static str,
    value_type: ValueType,
    description: &'static str,
    is_required: bool,
}

pub(crate) const fn required(
    name: &'static str,
    value_type: ValueType,
    description: &'static str,
) -> Parameter {
    Parameter {
        name,
        value_type,
        description,
        is_required: true,
    }
}

pub(crate) const fn optional(
    name: &'static str,
    value_type: ValueType,
    description: &'static str,
) -> Parameter {
    Parameter {
        name,
        value_type,
        description,
        is_required: false,
    }
}

pub(crate) fn schema(parameters: &[Parameter]) -> Map<String, Value> {
    let (mut properties, mut required) = (json!({}), Vec::new());
    for parameter in parameters {
        properties[parameter.name] = parameter.value_type.schema();
        properties[parameter.name]["description"] = parameter.description.into();
        required.extend(parameter.is_required.then_some(parameter.name));
    }
    Map::from_iter([
        ("type".to_owned(), json!("object")),
        ("properties".to_owned(), properties),
        ("required".to_owned(), json!(required)),
        ("additionalProperties".to_owned(), json!(false)),
    ])
}

/// Checks a call's arguments. `null` counts as absent, because some models send every parameter.
pub(crate) fn validate(parameters: &[Parameter], arguments: &Value) -> ToolResult<()> {
    let names: Vec<&str> = parameters.iter().map(|parameter| parameter.name).collect();
    let mut given = arguments.as_object().into_iter().flat_map(Map::keys);
    if let Some(unknown) = given.find(|name| !names.contains(&name.as_str())) {
        let expected = names.join(", ");
        return Err(ToolError::new(format!(
            "unknown argument `{unknown:.64}`; expected one of {expected}"
        )));
    }
    for parameter in parameters {
        let problem = match &arguments[parameter.name] {
            Value::Null if parameter.is_required => "is required".to_owned(),
            value if value.is_null() || parameter.value_type.accepts(value) => continue,
            _ => format!("must match {}", parameter.value_type.schema()),
        };
        return Err(ToolError::new(format!(
            "argument `{}` {problem}",
            parameter.name
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARAMETERS: &[Parameter] = &[
        required("id", ValueType::Name, ""),
        optional("offset", ValueType::Count, ""),
    ];

    #[test]
    fn an_optional_argument_may_be_null() {
        assert!(validate(PARAMETERS, &json!({"id": "a", "offset": null})).is_ok());
    }

    #[test]
    fn an_error_names_the_argument() {
        for (arguments, expected) in [
            (json!({}), "`id` is required"),
            (json!({"id": ""}), "`id` must match"),
            (json!({"id": "a", "offset": -1}), "`offset` must match"),
            (json!({"id": "a", "ofset": 1}), "unknown argument `ofset`"),
        ] {
            let error = validate(PARAMETERS, &arguments).unwrap_err().into_json();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
