//! JSON Schemas and sample values of the API types, for the OpenAPI document and tests.

use std::collections::BTreeMap;

use prism_spec::StackEngine;
use prism_spec::fields::schema::reference;
use prism_types::{
    AgentId, Bytes, FailureCause, Health, InstanceId, InstanceRole, InstanceState, JobId, JobState,
    Labels, MilliCpu, MissedPolicy, Name, NodeId, NodeState, Noun, Outcome, OverlapPolicy, Reason,
    Resources, RevisionCause, Right, RolloutPhase, RunNote, RunNotes, ScheduleId, ScheduleOutcome,
    StageState, TaskState, TimeMs, TokenId, Verb, WorkloadId, WorkloadReason,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Named schemas, as `components.schemas` of the document.
pub type Definitions = BTreeMap<String, Value>;

/// Registers a named schema, for which generators emit a type, and returns a reference to it.
pub(crate) fn named(name: &str, schema: Value, defs: &mut Definitions) -> Value {
    defs.insert(name.to_owned(), schema);
    reference(name)
}

/// A type with a JSON Schema.
pub trait Described: Sized {
    /// Whether a field of this type may be absent.
    const OPTIONAL: bool = false;

    /// Returns the schema and adds any named schemas that it references to `defs`.
    fn schema(defs: &mut Definitions) -> Value;

    /// Returns a sample value for examples and tests.
    fn sample() -> Self;
}

/// One page of a list response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Page<T> {
    /// The items, in a stable order.
    pub items: Vec<T>,
    /// Value to pass as `cursor` for the next page; `null` on the last page.
    pub next: Option<String>,
}

// This and the next two functions are not generic, so that they are compiled once.
fn page(item: Value, defs: &mut Definitions) -> Value {
    let name = format!(
        "{}Page",
        item["$ref"]
            .as_str()
            .and_then(|to| to.rsplit('/').next())
            .unwrap_or_default()
            .trim_end_matches("View")
    );
    let page = json!({
        "type": "object",
        "required": ["items", "next"],
        "properties": {
            "items": {"type": "array", "items": item},
            "next": {"type": ["string", "null"], "description": "Value to pass as `cursor` for the next page; `null` on the last page."},
        },
    });
    named(&name, page, defs)
}

fn nullable(mut schema: Value) -> Value {
    if schema["$ref"].is_string() {
        return json!({"anyOf": [schema, {"type": "null"}]});
    }
    if let Some(kind) = schema.get_mut("type") {
        *kind = json!([kind, "null"]);
    }
    schema
}

fn array(items: Value) -> Value {
    json!({"type": "array", "items": items})
}

impl<T: Described> Described for Page<T> {
    fn schema(defs: &mut Definitions) -> Value {
        page(T::schema(defs), defs)
    }

    fn sample() -> Self {
        Self {
            items: vec![T::sample()],
            next: None,
        }
    }
}

impl<T: Described> Described for Option<T> {
    const OPTIONAL: bool = true;

    fn schema(defs: &mut Definitions) -> Value {
        nullable(T::schema(defs))
    }

    fn sample() -> Self {
        Some(T::sample())
    }
}

impl<T: Described> Described for Vec<T> {
    fn schema(defs: &mut Definitions) -> Value {
        array(T::schema(defs))
    }

    fn sample() -> Self {
        vec![T::sample()]
    }
}

macro_rules! plain {
    ($($ty:ty => $schema:tt, $sample:expr;)+) => { $(
        impl Described for $ty {
            fn schema(_: &mut Definitions) -> Value {
                json!($schema)
            }

            fn sample() -> Self {
                $sample
            }
        }
    )+ };
}

plain! {
    String => {"type": "string"}, "text".to_owned();
    bool => {"type": "boolean"}, true;
    u16 => {"type": "integer", "minimum": 0, "maximum": 65535}, 24;
    u32 => {"type": "integer", "minimum": 0, "maximum": u32::MAX}, 3;
    u64 => {"type": "integer", "minimum": 0}, 4096;
    i32 => {"type": "integer", "format": "int32"}, 9;
    f64 => {"type": "number"}, 0.5;
    Value => {"description": "any JSON value"}, json!({"accuracy": 0.97});
    TimeMs => {"type": "integer", "minimum": 0, "description": "Unix time in milliseconds"}, TimeMs(1_700_000_000_000);
    MilliCpu => {"type": "string", "description": "cores such as `0.5`, or millicores such as `500m`"}, MilliCpu(500);
    Bytes => {"type": "string", "description": "bytes, or a size such as `256Mi`"}, Bytes::mib(256);
    Name => {"type": "string", "pattern": "^[a-z0-9-]{1,63}$"}, "sample".parse().expect("a name");
    Labels => {"type": "object", "additionalProperties": {"type": "string"}}, Labels::from([("team".to_owned(), "blue".to_owned())]);
    [f64; 3] => {"type": "array", "items": {"type": "number"}, "minItems": 3, "maxItems": 3}, [0.5, 0.4, 0.3];
}

impl Described for serde_json::Map<String, Value> {
    fn schema(_: &mut Definitions) -> Value {
        json!({"type": "object", "additionalProperties": true})
    }

    fn sample() -> Self {
        Self::from_iter([("lr".to_owned(), json!(0.1))])
    }
}

macro_rules! maps {
    ($($ty:ty: $key:literal),+) => { $(
        impl Described for BTreeMap<String, $ty> {
            fn schema(defs: &mut Definitions) -> Value {
                json!({"type": "object", "additionalProperties": <$ty>::schema(defs)})
            }

            fn sample() -> Self {
                Self::from([($key.to_owned(), <$ty>::sample())])
            }
        }
    )+ };
}

maps!(crate::UploadedTree: "html", crate::agent::MethodSchemas: "review", crate::agent::StashView: "search");

/// A plain string, because generated clients reject values that a schema's `enum` does not list.
impl Described for FailureCause {
    fn schema(_: &mut Definitions) -> Value {
        let names: Vec<String> = Self::ALL
            .iter()
            .map(|cause| json!(cause).to_string().replace('"', "`"))
            .collect();
        let description = format!("{}; later versions may add values", names.join(", "));
        json!({"type": "string", "description": description})
    }

    fn sample() -> Self {
        Self::NodeTooSmall
    }
}

impl Described for RunNotes {
    fn schema(_: &mut Definitions) -> Value {
        let names: Vec<String> = RunNote::ALL
            .iter()
            .map(|note| format!("`{}`", note.as_str()))
            .collect();
        let description = format!("{}; later versions may add values", names.join(", "));
        json!({"type": "array", "items": {"type": "string", "description": description}})
    }

    fn sample() -> Self {
        RunNote::IgnoredError.into()
    }
}

impl Described for Resources {
    fn schema(defs: &mut Definitions) -> Value {
        let schema = json!({
            "type": "object",
            "properties": {
                "cpu": MilliCpu::schema(defs),
                "memory": Bytes::schema(defs),
                "disk": Bytes::schema(defs),
                "gpu": {"type": "string", "description": "number of GPUs, or a fraction of one such as `0.25`"},
            },
        });
        defs.insert("Resources".to_owned(), schema);
        json!({"$ref": "#/components/schemas/Resources"})
    }

    fn sample() -> Self {
        Self {
            cpu: MilliCpu(500),
            memory: Bytes::mib(256),
            ..Self::default()
        }
    }
}

macro_rules! ids {
    ($($ty:ty),+) => { $(
        impl Described for $ty {
            fn schema(_: &mut Definitions) -> Value {
                json!({"type": "string", "pattern": "^[0-7][0-9a-hjkmnp-tv-z]{25}$"})
            }

            fn sample() -> Self {
                Self::new(1_700_000_000_000, 7)
            }
        }
    )+ };
}

ids!(
    AgentId,
    JobId,
    NodeId,
    InstanceId,
    TokenId,
    WorkloadId,
    ScheduleId,
    prism_types::Id,
    prism_types::PipelineId
);

macro_rules! listed {
    ($($ty:ty: $words:expr, $sample:expr;)+) => { $(
        impl Described for $ty {
            fn schema(defs: &mut Definitions) -> Value {
                let words: Vec<&str> = $words;
                crate::wire::enumeration(stringify!($ty), &[], &words, defs)
            }

            fn sample() -> Self {
                $sample
            }
        }
    )+ };
}

// Schemas take the name of their type, and generated clients depend on those names.
type SandboxState = InstanceState;
type InstanceHealth = Health;

listed! {
    StackEngine: vec!["prism", "docker"], Self::Prism;
    InstanceHealth: vec!["unchecked", "starting", "healthy", "unhealthy"], Self::Healthy;
    JobState: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Running;
    TaskState: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Completed;
    StageState: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Running;
    NodeState: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Healthy;
    SandboxState: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Running;
    InstanceRole: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Replica;
    RevisionCause: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Apply;
    RolloutPhase: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Rolling;
    WorkloadReason: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Unhealthy;
    OverlapPolicy: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Skip;
    MissedPolicy: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Skip;
    ScheduleOutcome: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Started;
    Noun: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Jobs;
    Right: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Routes;
    Verb: Self::ALL.iter().map(|s| s.as_str()).collect(), Self::Read;
    Reason: Self::ALL.iter().map(|(r, _)| r.as_str()).collect(), Self::Timeout;
    Outcome: vec!["applied", "not_applied", "unknown"], Self::NotApplied;
}
