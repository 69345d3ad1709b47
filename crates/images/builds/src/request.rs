//! Validates a build request and plans its Dockerfile.

use prism_api::BuildBody;
use prism_dockerfile::{BuildPlan, DockerfileError, ErrorKind, PlanOptions};
use prism_spec::limits::WORKLOAD_PIDS_DEFAULT;
use prism_spec::{SandboxSpec, SecretUse, parse_sandbox_wire};
use prism_state::State;
use prism_types::{Millis, Name, Reason, Rejection, Resources, built_image_name, parse_duration};
use serde_json::{Map, json};

const TIMEOUT_DEFAULT: Millis = Millis(3_600_000);

/// A request whose fields are valid.
pub(crate) struct BuildRequest {
    pub body: BuildBody,
    /// The image's name with its tag.
    pub name: String,
    /// The settings of `RUN` steps. A resource of zero is chosen when a step starts.
    pub sandbox: SandboxSpec,
    pub timeout: Millis,
}

fn invalid(field: &str, why: &str) -> Rejection {
    Rejection::new(Reason::Invalid, format!("{field}: {why}"))
}

impl BuildRequest {
    pub fn new(namespace: &Name, body: BuildBody) -> Result<Self, Rejection> {
        let timeout = body
            .timeout
            .as_deref()
            .map_or(Ok(TIMEOUT_DEFAULT), parse_duration);
        let timeout = timeout.map_err(|why| invalid("timeout", &why))?;
        if !(1..=Millis::DAY.0).contains(&timeout.0) {
            return Err(invalid("timeout", "expected more than 0 and at most 24h"));
        }
        Ok(Self {
            name: built_image_name(&body.name).map_err(|why| invalid("name", &why))?,
            sandbox: step_settings(namespace, &body)?,
            timeout,
            body,
        })
    }

    pub fn namespace(&self) -> &Name {
        &self.sandbox.namespace
    }

    /// `architecture` is empty until the node is known.
    pub fn plan(&self, architecture: &str) -> Result<BuildPlan, Rejection> {
        let options = PlanOptions {
            target: self.body.target.clone(),
            args: self.body.args.clone().unwrap_or_default(),
            labels: self.body.labels.clone().unwrap_or_default(),
            secrets: self
                .body
                .secrets
                .iter()
                .flat_map(|all| all.keys().cloned())
                .collect(),
            architecture: match architecture {
                "" => self.body.architecture.clone().unwrap_or_default(),
                known => known.to_owned(),
            },
        };
        BuildPlan::new(&self.body.dockerfile, &options).map_err(|error| self.refusal(error))
    }

    pub fn check_secrets(&self, state: &State) -> Result<(), Rejection> {
        let namespace = self.namespace();
        for name in self.body.secrets.iter().flat_map(|all| all.values()) {
            SecretUse::check_name(name).map_err(|why| invalid("secrets", &why))?;
            if state.secret(namespace, name).is_none() {
                let why = format!(
                    "namespace {namespace} has no secret {name}; create it with: prismctl secret set {name}"
                );
                return Err(invalid("secrets", &why));
            }
        }
        Ok(())
    }

    pub fn refusal(&self, error: DockerfileError) -> Rejection {
        let reason = match error.kind {
            ErrorKind::Invalid => Reason::Invalid,
            ErrorKind::Unsupported => Reason::Unsupported,
        };
        self.at_line(error.line, Rejection::new(reason, error.message))
    }

    /// Starts an error's message with its location. Line 0 is the whole file.
    pub fn at_line(&self, line: u32, mut error: Rejection) -> Rejection {
        let file = self.body.file_name.as_deref().unwrap_or("Dockerfile");
        error.message = match line {
            0 => format!("{file:.200}: {:.2000}", error.message),
            _ => format!("{file:.200}:{line}: {:.2000}", error.message),
        };
        error
    }
}

/// Uses the sandbox parser, so that rules and limits mean the same as in a sandbox.
fn step_settings(namespace: &Name, body: &BuildBody) -> Result<SandboxSpec, Rejection> {
    let mut resources = Map::new();
    resources.extend(body.cpu.map(|it| ("cpu".to_owned(), json!(it))));
    resources.extend(body.memory.map(|it| ("memory".to_owned(), json!(it))));
    resources.extend(body.disk.map(|it| ("disk".to_owned(), json!(it))));
    let mut fields = json!({"resources": resources});
    match body.network.as_deref() {
        None => fields["network"] = json!(["internet"]),
        Some([]) => {}
        Some([only]) if only == "none" => {}
        Some(rules) => fields["network"] = json!(rules),
    }
    let parsed = parse_sandbox_wire(fields.to_string().as_bytes());
    if parsed
        .as_ref()
        .is_ok_and(|it| it.attached.has_request_rules())
    {
        return Err(invalid("network", prism_spec::BuildSpec::NO_REQUEST_RULES));
    }
    Ok(SandboxSpec {
        namespace: namespace.clone(),
        resources: Resources {
            cpu: body.cpu.unwrap_or_default(),
            memory: body.memory.unwrap_or_default(),
            disk: body.disk.unwrap_or_default(),
            ..Resources::default()
        },
        pids: WORKLOAD_PIDS_DEFAULT,
        timeout: None,
        ..parsed.map_err(|error| invalid(&error.field, &error.message))?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(network: Option<Vec<String>>) -> Vec<String> {
        let body = BuildBody {
            network,
            ..BuildBody::default()
        };
        let spec = step_settings(&"team".parse().unwrap(), &body).unwrap();
        spec.attached
            .network
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn a_requested_architecture_limits_the_nodes() {
        let body = BuildBody {
            name: "web".to_owned(),
            dockerfile: "FROM scratch".to_owned(),
            architecture: Some("aarch64".to_owned()),
            ..BuildBody::default()
        };
        let request = BuildRequest::new(&"team".parse().unwrap(), body).unwrap();
        assert_eq!(request.plan("").unwrap().architecture(), Some("arm64"));
    }

    #[test]
    fn steps_reach_only_the_public_internet_by_default() {
        assert_eq!(rules(None), ["internet"]);
    }

    #[test]
    fn given_rules_replace_the_default() {
        assert_eq!(
            rules(Some(vec!["example.com:443".to_owned()])),
            ["example.com:443"]
        );
        assert!(rules(Some(vec!["none".to_owned()])).is_empty());
        assert!(rules(Some(Vec::new())).is_empty());
    }
}
