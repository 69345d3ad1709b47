//! Builds the schemas of job, sweep, sandbox, workload, agent and pool specs from the fields that `prism-spec` declares.
//! `tests/submissions.rs` checks them against the parser.

use prism_spec::fields::schema::{object, reference};
use prism_spec::fields::{self, Field};
use prism_spec::limits::{ARGS_MAX, STAGES_MAX};
use serde_json::{Value, json};

use crate::Definitions;
use crate::wire::described;

/// Adds the schemas for this kind of submission to `defs` and returns a reference to the top-level one.
pub(crate) fn define(kind: &str, defs: &mut Definitions) -> Value {
    let mut define = |name: &str, summary: &str, schema: &dyn Fn() -> Value| {
        defs.entry(name.to_owned())
            .or_insert_with(|| described(schema(), &[summary]));
        reference(name)
    };
    define(
        "SubmittedFile",
        "An uploaded file and its contents.",
        &|| table("job", "files"),
    );
    define("SubmittedProgram", "A command, a script, or both.", &|| {
        table("sweep", "runners.NAME")
    });
    define("ResourceRequest", "Resource requests and limits.", &|| {
        table("job", "resources")
    });
    define(
        "Command",
        "A program and its arguments, or a string for `/bin/sh -c`.",
        &command,
    );
    if kind == "pipeline" {
        let stage = define("StageSubmission", "A job spec or a sweep spec.", &stage);
        return define("PipelineSubmission", "A pipeline spec.", &|| {
            pipeline(&stage)
        });
    }
    let (name, summary) = match kind {
        "job" => ("JobSubmission", "A job spec."),
        "sweep" => ("SweepSubmission", "A sweep spec."),
        "schedule" => (
            "ScheduleSubmission",
            "A job spec or a sweep spec, with a schedule.",
        ),
        "workload" => ("WorkloadSubmission", "A workload spec."),
        "agent" => ("AgentSubmission", "An agent spec."),
        "pool" => ("PoolSubmission", "A pool spec."),
        _ => ("SandboxSubmission", "A sandbox spec."),
    };
    define(name, summary, &|| submission(kind))
}

fn command() -> Value {
    let arguments =
        json!({"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": ARGS_MAX});
    json!({"oneOf": [arguments, {"type": "string"}]})
}

fn submission(kind: &str) -> Value {
    if kind == "schedule" {
        return schedule();
    }
    let mut schema = table(kind, "");
    if let Value::Object(properties) = &mut schema["properties"] {
        // Only the routes of schedules accept it.
        properties.shift_remove("schedule");
    }
    // `name` can replace the field that is named after the spec.
    if schema["properties"].get("name").is_some() {
        schema["required"] = json!([]);
    }
    schema
}

/// Has the fields of both jobs and sweeps, to avoid `oneOf`, which generated clients mishandle.
fn job_or_sweep() -> Value {
    let (mut schema, job) = (submission("sweep"), table("job", ""));
    for (name, field) in job["properties"].as_object().into_iter().flatten() {
        schema["properties"][name] = field.clone();
    }
    schema
}

fn schedule() -> Value {
    let mut schema = job_or_sweep();
    schema["required"] = json!(["schedule"]);
    schema
}

fn stage() -> Value {
    let mut schema = job_or_sweep();
    if let Value::Object(properties) = &mut schema["properties"] {
        properties.shift_remove("schedule");
    }
    schema["properties"]["cache"] = json!({
        "type": "boolean",
        "description": "Whether results of earlier runs may be reused. By default they are, unless the stage has network access, secrets, model APIs or volumes.",
    });
    schema["required"] = json!([]);
    schema
}

/// The fields of a stage are also the defaults of all stages.
fn pipeline(stage_reference: &Value) -> Value {
    let mut schema = stage();
    if let Value::Object(properties) = &mut schema["properties"] {
        properties.shift_remove("job");
        properties.shift_remove("sweep");
    }
    let properties = &mut schema["properties"];
    properties["pipeline"] =
        json!({"type": "string", "description": "Pipeline name, which all its runs share."});
    properties["stages"] = json!({
        "type": "array", "items": stage_reference, "minItems": 1, "maxItems": STAGES_MAX,
        "description": "The jobs and sweeps. The other fields of the pipeline are their defaults.",
    });
    properties["git"] = json!({
        "type": "object", "required": ["commit"], "additionalProperties": false,
        "description": "The repository that the stages were read from.",
        "properties": {
            "commit": {"type": "string", "description": "Commit hash of 40 or 64 hexadecimal digits."},
            "dirty": {"type": "boolean", "description": "Whether the work tree differs from that commit."},
        },
    });
    schema["required"] = json!(["pipeline", "stages"]);
    schema
}

/// An object with the fields that `spec` has below `path`.
fn table(spec: &str, path: &str) -> Value {
    let mut schema = object();
    add_fields(&mut schema, spec, path);
    schema
}

/// Adds the fields that `spec` has below `path` to each object among the forms of `schema`.
fn add_fields(schema: &mut Value, spec: &str, path: &str) {
    for (keyword, inner) in schema.as_object_mut().into_iter().flatten() {
        match (keyword.as_str(), inner) {
            ("oneOf", Value::Array(forms)) => {
                forms
                    .iter_mut()
                    .for_each(|form| add_fields(form, spec, path));
            }
            ("items" | "then", inner) => add_fields(inner, spec, path),
            ("additionalProperties", values @ Value::Object(_)) => {
                if let Some((_, field)) = children(spec, path).first() {
                    *values = field_schema(field, spec, &format!("{path}.NAME"));
                }
            }
            _ => {}
        }
    }
    if schema.get("properties").is_some() {
        add_properties(schema, spec, path);
    }
}

fn add_properties(schema: &mut Value, spec: &str, path: &str) {
    for (name, field) in children(spec, path) {
        let path = format!("{path}.{name}");
        let mut property = field_schema(field, spec, path.trim_start_matches('.'));
        if let Some(Value::Array(required)) = schema.get_mut("required") {
            if field.default == "required" {
                required.push(name.into());
            }
            // Null means omitted. Generated Java models default a non-nullable list to an empty one,
            // which has a different meaning.
            let is_collection =
                property["type"] == "array" || property["additionalProperties"].is_object();
            if is_collection && !required.contains(&name.into()) {
                property["type"] = json!([property["type"], "null"]);
            }
        }
        schema["properties"][name] = property;
    }
}

/// The fields that an API request can have directly below `path`, with their names.
fn children(spec: &str, path: &str) -> Vec<(&'static str, &'static Field)> {
    let below = fields::all().filter(|it| it.parent == path && it.scope.spec() == spec);
    let mut children = Vec::from_iter(below.filter(|it| !(it.field.schema)().is_null()));
    fields::sort_properties(&mut children);
    children.iter().map(|it| (it.name, it.field)).collect()
}

fn field_schema(field: &Field, spec: &str, path: &str) -> Value {
    let mut schema = (field.schema)();
    add_fields(&mut schema, spec, path);
    let unit = match field.value_type {
        "duration" => " A duration such as `90s` or `5m`; a bare number is seconds.",
        "size" => " A size such as `2Gi`; a bare number is bytes.",
        _ => "",
    };
    let text = field.description;
    schema["description"] = Value::from(match field.default {
        "none" | "required" | "required in a file" | "see its fields" => format!("{text}{unit}"),
        default => format!("{text}{unit} Default: {default}."),
    });
    schema
}
