//! Flags shared by jobs and sandboxes: network, ports, secrets, GPUs and devices.

use prism_types::{EgressRule, MilliGpu, Name, PublishedPort};
use serde_json::{Value, json};

// Shared by `run`, `job submit` and `sandbox create`.
#[derive(clap::Args, Debug)]
pub struct AttachArgs {
    /// Allow outbound connections to `internet`, or to host names and IP ranges with :PORT [default: none]
    #[arg(long, value_delimiter = ',', value_name = "WHERE", value_parser = network)]
    network: Vec<String>,
    /// Publish this TCP port on the node; may be repeated
    #[arg(long, value_name = "[OUTSIDE:]PORT")]
    publish: Vec<PublishedPort>,
    /// Expose this secret as an environment variable; may be repeated
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    /// Number of GPUs, or a fraction of one such as 0.25
    #[arg(long, value_name = "N")]
    gpu: Option<MilliGpu>,
    /// Attach this device of the node; may be repeated
    #[arg(long, value_name = "NAME")]
    device: Vec<Name>,
    /// Wait for a suitable node instead of failing if no current node can run the work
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
