//! The flags for what any kind of work gets from outside.

use prism_types::{EgressRule, MilliGpu, Name, PublishedPort};
use serde_json::{Value, json};

// Shared by `run`, `job submit` and `sandbox create`.
#[derive(clap::Args, Debug)]
pub struct AttachArgs {
    /// What it may reach: internet, or names and ranges with :PORT [default: none]
    #[arg(long, value_delimiter = ',', value_name = "WHERE", value_parser = network)]
    network: Vec<String>,
    /// Offer this TCP port at its node; may be repeated
    #[arg(long, value_name = "[OUTSIDE:]PORT")]
    publish: Vec<PublishedPort>,
    /// Give it this secret as a variable; may be repeated
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    /// GPUs, or a share of one such as 0.25
    #[arg(long, value_name = "N")]
    gpu: Option<MilliGpu>,
    /// Give it this device of its node; may be repeated
    #[arg(long, value_name = "NAME")]
    device: Vec<Name>,
    /// Let it wait for a machine that can run it, where none of those there can
    #[arg(long)]
    pub queue: bool,
}

fn network(text: &str) -> Result<String, String> {
    if text != "none" {
        text.parse::<EgressRule>()?;
    }
    Ok(text.to_owned())
}

impl AttachArgs {
    /// Puts them into the fields of a spec.
    pub fn lay_over(&self, spec: &mut Value) {
        let lists = [
            ("network", json!(self.network)),
            ("publish", json!(self.publish)),
            ("secrets", json!(self.secret)),
            ("devices", json!(self.device)),
        ];
        for (field, list) in lists.into_iter().filter(|(_, list)| list.get(0).is_some()) {
            spec[field] = list;
        }
        if self.network == ["none"] {
            spec["network"] = json!("none");
        }
        if let Some(gpu) = self.gpu {
            spec["resources"]["gpu"] = json!(gpu);
        }
    }
}
