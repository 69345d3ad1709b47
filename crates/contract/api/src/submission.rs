//! Schemas of submissions: the fields of the files that people write, as `prism-spec` reads them from a request body.
//!
//! Written by hand, because the reader is one too; `tests/submissions.rs` holds the two together.

use prism_spec::JobSpec;
use prism_spec::limits::{
    AFTER_MAX, ARGS_MAX, ATTACHED_MAX, CHOICES_MAX, ENV_MAX, FILES_MAX, LABELS_MAX, LEARNED_MAX,
    LISTED_MAX, PARAMETERS_MAX, PATH_MAX, PIDS_MAX, POINTS_MAX, REPEAT_MAX, RUNNERS_MAX,
    TASK_TEXT_MAX, VOLUMES_MAX,
};
use serde_json::{Map, Value, json};

use crate::Definitions;
use crate::schema::{named, scalar};

/// Puts the schemas that a submission of this kind needs into `defs`; answers with its name.
pub(crate) fn define(kind: &str, defs: &mut Definitions) -> &'static str {
    defs.entry("SubmittedFile".to_owned()).or_insert_with(file);
    defs.entry("SubmittedProgram".to_owned())
        .or_insert_with(program);
    let arguments =
        json!({"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": ARGS_MAX});
    named(
        "Command",
        json!({"oneOf": [arguments, {"type": "string"}], "description": "program and arguments; a text is run by /bin/sh -c"}),
        defs,
    );
    let name = match kind {
        "job" => "JobSubmission",
        "sweep" => "SweepSubmission",
        _ => "SandboxSubmission",
    };
    if !defs.contains_key(name) {
        let schema = match kind {
            "job" => job(defs),
            "sweep" => sweep(defs),
            _ => sandbox(defs),
        };
        defs.insert(name.to_owned(), schema);
    }
    name
}

fn text(doc: &str) -> Value {
    json!({"type": "string", "description": doc})
}

fn short_text(doc: &str, most: usize) -> Value {
    json!({"type": "string", "maxLength": most, "description": doc})
}

fn count(doc: &str, least: u32, most: u32) -> Value {
    json!({"type": "integer", "minimum": least, "maximum": most, "description": doc})
}

fn name(doc: &str) -> Value {
    json!({"type": "string", "pattern": "^[a-z0-9-]{1,63}$", "description": doc})
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn duration(doc: &str) -> Value {
    scalar(&format!("{doc}, such as 90s or 5m; a number is seconds"))
}

fn command(doc: &str) -> Value {
    crate::wire::described(reference("Command"), &[doc])
}

fn table(doc: &str, most: usize) -> Value {
    json!({"type": "object", "description": doc, "additionalProperties": scalar("a text or number"), "maxProperties": most})
}

fn files(doc: &str) -> Value {
    json!({"type": "array", "items": reference("SubmittedFile"), "maxItems": FILES_MAX, "description": doc})
}

fn resources(defs: &mut Definitions) -> Value {
    let fields = json!({
        "cpu": scalar("cores (2, 0.5) or thousandths (500m), up to 4096; 1 unless said"),
        "memory": scalar("bytes, or with a unit; at least 1Mi, 256Mi unless said"),
        "disk": scalar("bytes, or with a unit such as 2Gi"),
        "gpu": scalar("GPUs, or a share of one such as 0.25"),
    });
    named(
        "ResourceRequest",
        object("what it is given, and limited to", &[], fields),
        defs,
    )
}

fn object(doc: &str, required: &[&str], mut properties: Value) -> Value {
    // Null is as left out. Java's generated models begin with an empty list where there may be no null, and that says something else.
    for (name, field) in properties.as_object_mut().into_iter().flatten() {
        if !required.contains(&name.as_str())
            && (field["type"] == "array" || field["additionalProperties"].is_object())
        {
            field["type"] = json!([field["type"], "null"]);
        }
    }
    json!({
        "type": "object", "description": doc, "required": required,
        "properties": properties, "additionalProperties": false,
    })
}

fn file() -> Value {
    object(
        "a file sent along, with its content",
        &["path"],
        json!({
            "path": short_text("relative path beneath the working directory", PATH_MAX),
            "mode": scalar("permission bits in octal"),
            "content": text("the content, if it is text"),
            "content_base64": text("the content in base 64"),
        }),
    )
}

fn program() -> Value {
    object(
        "something that can be run: a command, a script, or both",
        &[],
        json!({
            "command": command("program and arguments"),
            "script": reference("SubmittedFile"),
            "files": files("files only for it"),
        }),
    )
}

fn shared(defs: &mut Definitions) -> Map<String, Value> {
    let fields = json!({
        "namespace": name("whose it is; default unless said"),
        "env": table("environment; names that start with PRISM_ are refused", ENV_MAX),
        "image": short_text("root file system: host, a loaded image, or one of a registry", 256),
        "resources": resources(defs),
        "volumes": {
            "type": "array", "items": {"type": ["string", "object"], "properties": {
                "path": text("absolute path on a node that allows plain processes"), "name": name("a node's folder, or a managed volume"),
                "at": text("where it is seen"), "read_only": {"type": "boolean"},
                "size": scalar("such as 2Gi"), "keep": {"type": "boolean"},
            }},
            "maxItems": VOLUMES_MAX, "description": "folders that it sees; one with a size is made for it, and removed with it unless kept",
        },
        "network": {"maxItems": ATTACHED_MAX, "type": ["string", "array"], "items": {"type": "string"}, "description": "none, internet, or names and ranges, each with :PORT or without"},
        "publish": {"maxItems": ATTACHED_MAX, "type": "array", "items": scalar("a port, or a text"), "description": "TCP ports at its node: 8080, 9000:80, 0.0.0.0:9000:80"},
        "secrets": {"maxItems": ATTACHED_MAX, "type": "array", "items": {"type": ["string", "object"], "properties": {
            "name": text("which"), "env": text("as this variable"), "file": text("as this file"),
            "host": text("added outside the sandbox to requests for this host"), "header": text("as this header"),
        }}},
        "devices": {"maxItems": ATTACHED_MAX, "type": "array", "items": name("a device that its node offers")},
        "pids": count("most processes and threads", 1, PIDS_MAX),
        "timeout": duration("longest time; 0 for no limit"),
        "labels": table("for finding it again", LABELS_MAX),
    });
    match fields {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

fn batch(defs: &mut Definitions) -> Map<String, Value> {
    let mut fields = shared(defs);
    let wait = || {
        json!({
            "initial": duration("first wait"),
            "factor": {"type": "number", "minimum": 1, "maximum": 10},
            "jitter": {"type": "number", "minimum": 0, "maximum": 1},
        })
    };
    let mut backoff = wait();
    backoff["max"] = duration("longest wait");
    let mut retries = wait();
    retries["max_delay"] = duration("longest wait");
    retries["max"] = count("how often", 0, JobSpec::RETRIES_MAX);
    let more = json!({
        "group": name("jobs of one group can be waited for together"),
        "task": short_text("one sentence: what it is for", TASK_TEXT_MAX),
        "command": command("program and arguments, with placeholders such as {index}"),
        "script": reference("SubmittedFile"),
        "files": files("files for every task"),
        "isolation": {"type": "string", "enum": ["sandbox", "none"]},
        "retries": {
            "oneOf": [count("how often", 0, JobSpec::RETRIES_MAX), object("how often, and how long between", &["max"], retries)],
            "description": "how often a failed task is tried again",
        },
        "backoff": object("how long between tries", &[], backoff),
        "concurrency": count("most tasks at once", 1, u32::MAX),
        "grace": duration("what a task that is ended has to save its work"),
        "file_times": {
            "type": "array", "items": {"type": "integer", "minimum": 0}, "minItems": 1, "maxItems": FILES_MAX,
            "description": "when each of files was last changed, Unix milliseconds",
        },
        "trees": {"type": "array", "items": object("a folder whose manifest and files were uploaded to /contents", &["sha256"], json!({
            "sha256": text("of its manifest, which is {entries: [{path, sha256, size, executable}]} in the order of paths"), "at": text("where tasks see it; their working directory unless said"),
            "version": text("a SHA-256 that trees share whose results can be compared"),
            "beam_version": text("the same without the script of a sweep's aggregate"),
        }))},
        "outputs": {
            "type": ["string", "array", "object"], "items": {"type": "string"},
            "required": ["paths"], "properties": {"paths": {"type": "array", "items": {"type": "string"}}, "on_failure": {"type": "boolean"}},
            "description": "files, folders and patterns that are kept of each task's working directory",
        },
        "repeat": count("with so many seeds", 1, REPEAT_MAX),
        "priority": {"type": "integer", "minimum": -100, "maximum": 100},
        "max_failures": count("failed tasks after which the rest is cancelled", 0, u32::MAX),
        "after": {
            "type": ["string", "array"], "items": {"type": "string"},
            "maxItems": AFTER_MAX, "description": "jobs or groups that must complete first; with any: before the name, that only have to be over",
        },
    });
    if let Value::Object(more) = more {
        fields.extend(more);
    }
    fields
}

fn job(defs: &mut Definitions) -> Value {
    let mut fields = batch(defs);
    let task = object(
        "one task",
        &[],
        json!({"name": name("its name"), "command": command("program and arguments"), "env": table("its environment", ENV_MAX)}),
    );
    let lines = json!({"type": "array", "items": scalar("a text or number"), "minItems": 1, "maxItems": LISTED_MAX});
    fields.insert("job".to_owned(), name("its name"));
    fields.insert(
        "single_instance".to_owned(),
        json!({"type": "boolean", "description": "no task of it ever runs twice at the same time"}),
    );
    fields.insert(
        "array".to_owned(),
        count("the same command so many times", 1, JobSpec::TASKS_MAX),
    );
    fields.insert(
        "tasks".to_owned(),
        json!({"type": "array", "items": task, "minItems": 1, "maxItems": LISTED_MAX, "description": "each task spelled out"}),
    );
    fields.insert(
        "map".to_owned(),
        object(
            "one task for each line, which is {item} in the command",
            &["lines"],
            json!({"lines": lines}),
        ),
    );
    object(
        "a job: array, tasks or map, as in the files of prismctl job submit",
        &["job"],
        Value::Object(fields),
    )
}

fn search() -> Value {
    let hyperband = json!({
        "resource": text("the parameter that tells a beam how much it may use"),
        "min": count("least of it", 1, 1_000_000_000), "max": count("most of it", 1, 1_000_000_000),
        "factor": count("which part goes on: one in so many", 2, 16), "passes": count("times through all brackets", 1, LEARNED_MAX),
    });
    let population = json!({
        "size": count("members", 2, 1_000), "generations": count("beams of each member", 1, LEARNED_MAX),
        "mutate": {"type": "array", "items": text("a parameter that may change")},
    });
    object(
        "one way to take points; those of a list come first",
        &[],
        json!({
            "grid": {"type": "boolean"},
            "list": {"type": "array", "items": {"type": "object", "additionalProperties": true}, "minItems": 1},
            "random": count("points at random", 1, POINTS_MAX),
            "bayes": count("points, each chosen by the results before it", 1, LEARNED_MAX),
            "hyperband": object("many with little of a resource, the best with more", &["resource", "max"], hyperband),
            "population": object("population based training", &["size", "generations"], population),
            "seed": {"description": "the same draws for the same seed: a whole number from 0, or {written: its digits as a text}"},
        }),
    )
}

/// Not as `oneOf`, of which generated clients drop lists, and send 16 as 16.0.
fn dimension() -> Value {
    json!({
        "description": "a value, a list of values, or one of choice, range, log_range, uniform and log_uniform",
        "if": {"type": "object"}, "then": object("a range or a choice", &[], json!({
            "choice": {"type": "array", "items": {}, "minItems": 1, "maxItems": CHOICES_MAX},
            "range": {"type": "array", "minItems": 2, "maxItems": 3, "items": {"type": "integer"}},
            "log_range": {"type": "array", "minItems": 2, "maxItems": 2, "items": {"type": "integer"}},
            "uniform": {"type": "array", "minItems": 2, "maxItems": 2, "items": {"type": "number"}},
            "log_uniform": {"type": "array", "minItems": 2, "maxItems": 2, "items": {"type": "number"}},
            "steps": count("points on a grid", 1, POINTS_MAX),
            "step": {"type": "number", "description": "distance between the values of uniform"},
            "when": {"type": "object", "description": "values of earlier parameters with which it is searched"},
            "else": {"description": "its value in other points"},
        })),
    })
}

fn sweep(defs: &mut Definitions) -> Value {
    let mut fields = batch(defs);
    let metric =
        json!({"maximize": text("field of the result"), "minimize": text("field of the result")});
    let halving = object(
        "successive halving",
        &["rounds"],
        json!({
            "metric": text("field of the lines printed while it runs"),
            "direction": {"type": "string", "enum": ["maximize", "minimize"]},
            "rounds": count("rungs", 1, 16),
            "factor": count("which part goes on: one in so many", 2, 16),
            "first": count("lines before the first rung", 1, 1_000_000),
        }),
    );
    let program = reference("SubmittedProgram");
    let mut aggregate = self::program();
    aggregate["properties"]["resources"] = resources(defs);
    let more = json!({
        "sweep": name("its name"),
        "runners": {"type": "object", "additionalProperties": program, "maxProperties": RUNNERS_MAX, "description": "runners by name"},
        "space": {"type": "object", "additionalProperties": dimension(), "maxProperties": PARAMETERS_MAX, "description": "parameters by name"},
        "parameters": {"type": "array", "items": {"type": "string"}, "maxItems": PARAMETERS_MAX, "description": "the order of space, by which points are numbered and drawn; that of its keys unless said"},
        "search": {"oneOf": [{"type": "string", "pattern": "^grid$"}, search()]},
        "budget": duration("time of the whole, after which it finishes with what it has"),
        "checkpoints": text("one of volumes, as beams see it, in which each has a place for its checkpoint"),
        "objective": object("what is best", &[], metric),
        "early_stop": object("when to give a beam up", &[], json!({
            "halving": halving, "hyperband": halving, "after": duration("time of each beam; what it has reached by then counts"),
        })),
        "aggregate": {"oneOf": [aggregate, {"type": "string"}], "description": "runs over results.json"},
    });
    if let Value::Object(more) = more {
        fields.extend(more);
    }
    object(
        "a sweep, as in the files of prismctl sweep run",
        &["sweep"],
        Value::Object(fields),
    )
}

fn sandbox(defs: &mut Definitions) -> Value {
    let mut fields = shared(defs);
    fields.insert("sandbox".to_owned(), name("its name; the same as name"));
    fields.insert("name".to_owned(), name("its name, unique among the living"));
    fields.insert("snapshot".to_owned(), text("snapshot to start from"));
    fields.insert(
        "timeout".to_owned(),
        // Not one that may be null, which generated clients send for what was left out.
        text("its lease of life, such as 30m; 1h unless said, 0 for ever"),
    );
    object("a sandbox", &[], Value::Object(fields))
}
