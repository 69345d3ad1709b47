//! The errors that programs get from Prism.

use prism_model_wire::ErrorReply;
use prism_types::model::{CallRefusal, ModelProvider, RefusalCause};
use serde_json::Value;

fn reply(cause: RefusalCause) -> ErrorReply {
    let message = "the limit".to_owned();
    CallRefusal { cause, message }.into()
}

#[test]
fn only_a_refusal_that_can_pass_is_retried() {
    for (cause, expected) in [
        (RefusalCause::BudgetSpent, (402, false)),
        (RefusalCause::Unpriced, (402, false)),
        (RefusalCause::Unmetered, (402, false)),
        (RefusalCause::BudgetReserved, (429, true)),
        (RefusalCause::RateLimited, (429, true)),
        (RefusalCause::Unavailable, (503, true)),
    ] {
        assert_eq!((reply(cause).status, reply(cause).is_retryable()), expected);
    }
}

#[test]
fn each_provider_has_its_own_shape() {
    for (provider, pointer, expected) in [
        (ModelProvider::OpenAi, "/error/code", "budget_spent"),
        (ModelProvider::Anthropic, "/error/type", "billing_error"),
        (
            ModelProvider::Gemini,
            "/error/status",
            "FAILED_PRECONDITION",
        ),
    ] {
        let body = reply(RefusalCause::BudgetSpent).body(provider);
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(body.pointer(pointer).unwrap(), expected);
        assert_eq!(body["error"]["message"], "prism: the limit");
    }
}
