//! Flags for model APIs and their limits.

use std::collections::BTreeMap;
use std::str::FromStr;

use prism_spec::{Attachments, IsolationSpec, JobSpec, ModelApiEntry, ModelSpecError};
use prism_types::model::{ModelBudget, NanoUsd};
use serde_json::{Value, json};

use crate::exit::Failure;

// Shared by the commands that start work.
#[derive(clap::Args, Debug, Default, PartialEq)]
pub struct ModelArgs {
    /// Allow and meter calls to openai, anthropic or gemini, or to a compatible server at URL; may be repeated [default secret: PROVIDER-api-key, or none with a URL]
    // Parsed later, because clap's errors repeat the value, which may contain a login.
    #[arg(long, value_name = "PROVIDER[=URL][,secret=NAME]")]
    model_api: Vec<String>,
    /// Record the requests and responses of model calls, with secrets masked
    #[arg(long, requires = "model_api")]
    keep_model_bodies: bool,
    #[command(flatten)]
    pub limits: ModelLimitArgs,
}

// Also used to change the budget of existing work.
#[derive(clap::Args, Debug, Default, PartialEq)]
pub struct ModelLimitArgs {
    /// Limit the cost of model calls, in US dollars, or `none`
    #[arg(long, value_name = "N", value_parser = dollars)]
    pub max_model_usd: Option<LimitFlag<NanoUsd>>,
    /// Limit the input and output tokens of model calls, or `none`
    #[arg(long, value_name = "N", value_parser = count::<u64>)]
    pub max_model_tokens: Option<LimitFlag<u64>>,
    /// Limit the model calls that start in a minute, or `none`
    #[arg(long, value_name = "N", value_parser = count::<u32>)]
    pub max_model_rate: Option<LimitFlag<u32>>,
}

/// The value of a limit's flag. `None` removes the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitFlag<T>(pub Option<T>);

fn dollars(text: &str) -> Result<LimitFlag<NanoUsd>, &'static str> {
    let amount = text.parse().ok().and_then(NanoUsd::from_dollars);
    match amount {
        _ if text == "none" => Ok(LimitFlag(None)),
        // A shell turns an unquoted $10 into 0, and $2.50 into .50.
        Some(NanoUsd(1..)) if !text.starts_with('.') => Ok(LimitFlag(amount)),
        _ => Err("expected an amount above 0 without a $ sign, such as 5 or 0.25, or none"),
    }
}

fn count<T: FromStr + Default + PartialOrd>(text: &str) -> Result<LimitFlag<T>, &'static str> {
    match text.parse::<T>() {
        _ if text == "none" => Ok(LimitFlag(None)),
        Ok(count) if count > T::default() => Ok(LimitFlag(Some(count))),
        _ => Err("expected a whole number above 0, or none"),
    }
}

impl ModelLimitArgs {
    /// Overrides the limits whose flags are given.
    pub fn apply(&self, budget: &mut ModelBudget) {
        budget.cost = self.max_model_usd.map_or(budget.cost, |it| it.0);
        budget.tokens = self.max_model_tokens.map_or(budget.tokens, |it| it.0);
        budget.calls_per_minute = self
            .max_model_rate
            .map_or(budget.calls_per_minute, |it| it.0);
    }

    /// The fields of `model_budget` whose flags are given, with `null` for `none`.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, Value)> {
        let usd = self.max_model_usd.map(|it| it.0.map(NanoUsd::dollars));
        let given = [
            usd.map(|it| ("usd", json!(it))),
            self.max_model_tokens.map(|it| ("tokens", json!(it.0))),
            self.max_model_rate
                .map(|it| ("calls_per_minute", json!(it.0))),
        ];
        given.into_iter().flatten()
    }
}

/// Reports a conflict between the flags and the rest of a spec.
pub fn conflict(error: ModelSpecError) -> Failure {
    Failure::usage(error.to_string())
}

impl ModelArgs {
    fn entries(&self) -> Result<Vec<ModelApiEntry>, Failure> {
        let parse = |text: &String| {
            let refuse = |e: ModelSpecError| Failure::usage(format!("--model-api: {}", e.message));
            let mut entry = text.parse::<ModelApiEntry>().map_err(refuse)?;
            entry.api.keep_bodies = self.keep_model_bodies;
            Ok(entry)
        };
        self.model_api.iter().map(parse).collect()
    }

    /// The value of `model_apis`, if the flags replace it.
    ///
    /// # Errors
    /// Fails if an API is malformed.
    pub fn api_field(&self) -> Result<Option<Value>, Failure> {
        let entries = self.entries()?;
        let list = entries.iter().map(ModelApiEntry::to_wire);
        Ok((!entries.is_empty()).then(|| list.collect()))
    }

    /// Overrides the fields of a request.
    ///
    /// # Errors
    /// Fails if an API is malformed.
    pub fn lay_over(&self, request: &mut Value) -> Result<(), Failure> {
        if let Some(apis) = self.api_field()? {
            request["model_apis"] = apis;
        }
        for (name, value) in self.limits.fields() {
            request["model_budget"][name] = value;
        }
        Ok(())
    }

    /// Overrides a decoded spec, and checks it together with the variables that flags have added.
    ///
    /// # Errors
    /// Fails if an API is malformed, or conflicts with another setting.
    pub fn apply(
        &self,
        attached: &mut Attachments,
        isolation: IsolationSpec,
        env: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        if !self.model_api.is_empty() {
            attached.set_model_apis(self.entries()?).map_err(conflict)?;
        }
        self.limits.apply(&mut attached.model_budget);
        attached.check_model_apis(isolation, env).map_err(conflict)
    }

    /// Like [`Self::apply`], for a job or sweep.
    ///
    /// # Errors
    /// Also fails for a limit without an API.
    pub fn apply_to_job(&self, spec: &mut JobSpec) -> Result<(), Failure> {
        self.apply(&mut spec.attached.0, spec.isolation, &spec.env)?;
        spec.attached.check_model_budget(false).map_err(conflict)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ModelArgs,
    }

    fn args(flags: &str) -> Result<ModelArgs, clap::Error> {
        Line::try_parse_from(format!("run {flags}").split(' ')).map(|line| line.args)
    }

    #[test]
    fn flags_replace_the_apis_and_only_their_own_limits() {
        let flags =
            "--model-api gemini --keep-model-bodies --max-model-usd 0.5 --max-model-rate none";
        let mut request = json!({
            "model_apis": ["openai"], "model_budget": {"tokens": 9, "calls_per_minute": 1},
        });
        args(flags).unwrap().lay_over(&mut request).unwrap();
        let expected = json!({
            "model_apis": [{"provider": "gemini", "keep_bodies": true}],
            "model_budget": {"tokens": 9, "calls_per_minute": null, "usd": 0.5},
        });
        assert_eq!(request, expected);
    }

    #[test]
    fn what_a_shell_leaves_of_a_dollar_amount_is_refused() {
        for text in ["0", ".50", "$5", "", "NaN"] {
            assert!(dollars(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_refused_url_is_not_repeated() {
        let args = args("--model-api openai=https://u:hunter2@a.example").unwrap();
        let error = args.api_field().unwrap_err().to_string();
        assert!(
            error.contains("login") && !error.contains("hunter2"),
            "{error}"
        );
    }
}
