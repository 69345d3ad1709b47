//! Flags shared by jobs and sandboxes: image settings, network, ports, secrets, model APIs, GPUs, devices and constraints.

use std::collections::BTreeSet;

use prism_spec::Constraint;
use prism_types::{EgressRule, MilliGpu, Name, PublishedPort};
use serde_json::{Value, json};

use crate::exit::Failure;
use crate::model_args::ModelArgs;

// Shared by `run`, `job submit` and `sandbox create`.
#[derive(clap::Args, Debug)]
pub struct AttachArgs {
    /// Apply the image's ENTRYPOINT, WORKDIR and USER [default: only for a job without a command]
    #[arg(long)]
    image_settings: bool,
    /// Pass each command to this program of the image; '' clears the image's ENTRYPOINT
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// Run as this user of the image, by name or ID
    #[arg(long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Start in this absolute directory of the image
    #[arg(long, value_name = "DIR")]
    workdir: Option<String>,
    /// Allow outbound connections to `internet` or to host names and IP ranges with :PORT, or only requests such as 'GET|HEAD example.com/docs/*' [default: none]
    #[arg(long, value_delimiter = ',', value_name = "WHERE", value_parser = network)]
    network: Vec<String>,
    /// Allow connections to this workload: NAME, NAME.NAMESPACE, or * for the whole namespace; may be repeated
    #[arg(long, value_delimiter = ',', value_name = "WORKLOAD")]
    service: Vec<String>,
    /// Publish this TCP port on the node; may be repeated
    #[arg(long, value_name = "[OUTSIDE:]PORT")]
    publish: Vec<PublishedPort>,
    /// Expose this secret as an environment variable; may be repeated
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    #[command(flatten)]
    pub models: ModelArgs,
    /// Number of GPUs, or a fraction of one such as 0.25
    #[arg(long, value_name = "N")]
    gpu: Option<MilliGpu>,
    /// Attach this device of the node; may be repeated
    #[arg(long, value_name = "NAME")]
    device: Vec<Name>,
    /// Run only on nodes with this label: disk=ssd, zone=a,b, rack!=r1, node.name=n1, node.gpu.model=A100 or node.gpu.min_memory=40G; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = constraint)]
    constraint: Vec<Constraint>,
    /// Wait for a suitable node instead of failing if no current node can run the work
    #[arg(long)]
    pub queue: bool,
}

pub(crate) fn network(text: &str) -> Result<String, String> {
    // The shell or a comma has split a request rule. Otherwise its method would pass as a host name.
    const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    if text.split('|').all(|word| METHODS.contains(&word)) {
        return Err(
            "a method needs a host; put the whole rule in quotes, as in 'GET|HEAD example.com/docs/*'".to_owned(),
        );
    }
    if text != "none" {
        text.parse::<EgressRule>()?;
    }
    Ok(text.to_owned())
}

fn constraint(text: &str) -> Result<Constraint, &'static str> {
    const EXPECTED: &str =
        "expected KEY=VALUE, KEY=VALUE,VALUE or KEY!=VALUE; repeat the flag for each key";
    let (key, values) = text
        .split_once("==")
        .or(text.split_once('='))
        .ok_or(EXPECTED)?;
    let (key, negated) = key
        .strip_suffix('!')
        .map_or((key, false), |key| (key, true));
    let is_valid = |part: &str| !part.trim().is_empty() && !part.contains('=');
    if !values.split(',').chain([key]).all(is_valid) {
        return Err(EXPECTED);
    }
    Ok(Constraint {
        key: key.trim().to_owned(),
        values: values
            .split(',')
            .map(|value| value.trim().to_owned())
            .collect(),
        negated,
    })
}

impl AttachArgs {
    /// Overrides the spec's fields with these flags, except those of `models`.
    ///
    /// # Errors
    /// Fails if two constraints have the same key.
    pub fn lay_over(&self, spec: &mut Value) -> Result<(), Failure> {
        let lists = [
            ("network", json!(self.network)),
            ("services", json!(self.service)),
            ("publish", json!(self.publish)),
            ("secrets", json!(self.secret)),
            ("devices", json!(self.device)),
        ];
        for (field, list) in lists.into_iter().filter(|(_, list)| list.get(0).is_some()) {
            spec[field] = list;
        }
        let start = [
            ("image_settings", json!(self.image_settings.then_some(true))),
            ("entrypoint", json!(self.entrypoint)),
            ("user", json!(self.user)),
            ("workdir", json!(self.workdir)),
        ];
        for (field, value) in start.into_iter().filter(|(_, value)| !value.is_null()) {
            spec[field] = value;
        }
        if self.network == ["none"] {
            spec["network"] = json!("none");
        }
        if let Some(gpu) = self.gpu {
            spec["resources"]["gpu"] = json!(gpu);
        }
        let mut keys = BTreeSet::new();
        for Constraint {
            key,
            values,
            negated,
        } in &self.constraint
        {
            if !keys.insert(key) {
                return Err(Failure::usage(format!(
                    "--constraint names {key} twice: list its values once, separated by commas"
                )));
            }
            spec["constraints"][key] = match negated {
                true => json!({"not": values}),
                false => json!(values),
            };
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: AttachArgs,
    }

    fn constrained(first: &str, second: &str) -> Result<Value, Failure> {
        let line = Line::parse_from(["run", "--constraint", first, "--constraint", second]);
        let mut spec = json!({"constraints": {"disk": "ssd"}});
        line.args.lay_over(&mut spec)?;
        Ok(spec["constraints"].take())
    }

    #[test]
    fn constraint_flags_add_to_those_of_the_file() {
        let expected = json!({"disk": "ssd", "zone": ["a", "010"], "rack": {"not": ["r1"]}});
        assert_eq!(constrained("zone=a,010", "rack!=r1"), Ok(expected));
    }

    #[test]
    fn a_repeated_constraint_key_is_refused() {
        assert!(constrained("zone=a", "zone==b").is_err());
    }

    #[test]
    fn a_request_rule_must_be_one_argument() {
        assert!(network("GET|HEAD a.example/docs/*").is_ok());
        assert!(network("GET").unwrap_err().contains("quotes"));
    }

    #[test]
    fn a_malformed_constraint_is_refused() {
        for text in ["ssd", "=a", "!=a", "zone=", "zone=a,disk=ssd"] {
            assert!(constraint(text).is_err(), "{text}");
        }
    }
}
