//! JSON Schema validation with bounded work and no access to files or the network.

mod bounds;

use boon::{CompileError, Compiler, Schemas, SchemeUrlLoader, ValidationError};
use prism_api::agent::Json;
use prism_types::{Reason, Rejection};
use serde_json::Value;
use tokio::sync::{Semaphore, oneshot};

use crate::Result;
use crate::service::internal;

const LOCATION: &str = "prism:///schema";
/// The validator recurses, and a stack overflow would abort the server.
const STACK_BYTES: usize = 32 << 20;

static THREADS: Semaphore = Semaphore::const_new(2);

/// Checks a schema, and a value against it. The inner error describes the first problem.
pub(crate) async fn check(schema: Json, value: Option<Json>) -> Result<Result<(), String>> {
    let permit = THREADS.acquire().await.map_err(internal)?;
    let (sender, receiver) = oneshot::channel();
    let work = move || {
        let _abandoned = sender.send(validate(schema.as_str(), value.as_ref().map(Json::as_str)));
        drop(permit);
    };
    std::thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(work)
        .map_err(|error| {
            Rejection::retryable(
                Reason::Overloaded,
                format!("cannot start the schema validator: {error}"),
            )
        })?;
    receiver
        .await
        .map_err(|_| internal("the schema validator panicked"))
}

fn validate(schema: &str, value: Option<&str>) -> Result<(), String> {
    let parse = |text: &str| serde_json::from_str::<Value>(text).map_err(|error| error.to_string());
    let schema = parse(schema)?;
    bounds::check_schema(&schema)?;
    let (mut compiler, mut compiled) = (Compiler::new(), Schemas::new());
    // The default loader reads files.
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler
        .add_resource(LOCATION, schema.clone())
        .map_err(|error| error.to_string())?;
    let index = compiler
        .compile(LOCATION, &mut compiled)
        .map_err(|error| match error {
            CompileError::ValidationError { src, .. } => {
                format!("invalid JSON Schema: {}", first_problem(&src))
            }
            other => other.to_string(),
        })?;
    let Some(value) = value.map(parse).transpose()? else {
        return Ok(());
    };
    bounds::check_cost(&schema, &value)?;
    compiled
        .validate(&value, index)
        .map_err(|error| first_problem(&error))
}

fn first_problem(mut error: &ValidationError<'_, '_>) -> String {
    while let Some(cause) = error.causes.first() {
        error = cause;
    }
    match error.instance_location.to_string().as_str() {
        "" => error.kind.to_string(),
        path => format!("at {path}: {}", error.kind),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    async fn problem(schema: &Value, value: Value) -> Option<String> {
        check(Json::of(schema), Some(Json::of(&value)))
            .await
            .unwrap()
            .err()
    }

    #[tokio::test]
    async fn a_violation_names_its_path_in_a_recursive_value() {
        let schema = json!({"properties": {"n": {"type": "integer"}, "next": {"$ref": "#"}}});
        assert_eq!(problem(&schema, json!({"next": {"n": 1}})).await, None);
        assert!(
            problem(&schema, json!({"next": {"n": "x"}}))
                .await
                .unwrap()
                .contains("/next/n")
        );
    }

    #[tokio::test]
    async fn references_cannot_leave_the_schema() {
        assert!(
            problem(&json!({"$ref": "other.json"}), json!(1))
                .await
                .unwrap()
                .contains("$ref")
        );
    }

    #[tokio::test]
    async fn an_invalid_schema_is_refused() {
        assert!(
            problem(&json!({"type": "text"}), json!(1))
                .await
                .unwrap()
                .contains("/type")
        );
    }

    #[tokio::test]
    async fn exponential_work_is_refused() {
        let schema = json!({"items": {"allOf": [{"$ref": "#"}, {"$ref": "#"}]}});
        let value = (0..60).fold(json!([]), |inner, _| json!([inner]));
        assert!(
            problem(&schema, value)
                .await
                .unwrap()
                .contains("too much work")
        );
    }
}
