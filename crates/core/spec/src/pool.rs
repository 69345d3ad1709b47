//! The spec of a pool: machines that Prism requests from a provider while work is waiting.

use std::collections::BTreeMap;

use prism_types::{Bytes, Labels, Millis, Name, Resources};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::SpecError;
use crate::{decode, document, wire};

/// Slurm can send the warning signal, on which a worker leaves, this long before the time limit.
const SLURM_WARNING_MINUTES: u64 = 2;

/// A pool file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PoolSpec {
    /// Name, unique in the cluster.
    pub name: Name,
    /// The source of the machines.
    pub provider: ProviderSpec,
    /// The capacity that each machine offers. The disk is not set.
    pub machine: Resources,
    /// Labels of each machine's node.
    pub labels: Labels,
    /// Maximum number of machines, including those being started or removed.
    pub max: u32,
    /// A machine without work for this long is removed.
    pub idle_timeout: Millis,
    /// A machine leaves the cluster this long after its worker started.
    pub max_lifetime: Millis,
    /// A machine that has not joined this long after its request is removed.
    pub join_timeout: Millis,
    /// How long a new machine can be missing from the provider's listings.
    pub listing_delay: Millis,
    /// The namespaces that may use the pool. Empty: all.
    pub namespaces: Vec<Name>,
    /// The namespace that holds the provider's secrets.
    pub secret_namespace: Name,
    /// How a machine starts its worker.
    pub worker: PoolWorkerSpec,
}

/// The `worker` section.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PoolWorkerSpec {
    /// The path or name of `prismd` on the machine.
    pub program: String,
    /// Server addresses as the machine reaches them. Empty: the advertised ones.
    pub join: Vec<String>,
    /// More arguments for `prismd`.
    pub args: Vec<String>,
    /// Shell commands that run before the worker.
    pub setup: Option<String>,
    /// The worker leaves after this long without contact to the cluster.
    pub disconnect_timeout: Millis,
    /// The parent of the worker's data directory.
    pub directory: Option<String>,
    /// Shell commands that run after the worker. `None`: the provider's default.
    pub shutdown: Option<String>,
}

/// A provider and its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProviderSpec {
    /// Slurm jobs.
    Slurm(SlurmSpec),
    /// EC2 instances.
    Ec2(Box<Ec2Spec>),
    /// The operator's own program.
    Command(ProviderCommandSpec),
}

/// The `slurm` section.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlurmSpec {
    /// `sbatch --partition`.
    pub partition: Option<String>,
    /// `sbatch --account`.
    pub account: Option<String>,
    /// More arguments for `sbatch`.
    pub args: Vec<String>,
    /// Default options that `sbatch` does not get, such as `--mem`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omit: Vec<String>,
}

/// The `ec2` section. Credentials are the names of secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ec2Spec {
    /// The region, such as `eu-central-1`.
    pub region: String,
    /// The instance type, such as `m7i.large`.
    pub instance_type: Option<String>,
    /// Instance types in order of preference, instead of `instance_type`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instance_types: Vec<String>,
    /// The AMI id. `None`: the launch template's.
    pub image: Option<String>,
    /// The id or name of a launch template.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub launch_template: Option<String>,
    /// A version number, `$Latest` or `$Default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub launch_template_version: Option<String>,
    /// The size of the root volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_size: Option<Bytes>,
    /// The device name of the root volume. `None`: looked up in the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_device: Option<String>,
    /// Whether to request spot instances.
    pub spot: bool,
    /// The highest spot price, in US dollars per hour.
    pub max_price: Option<String>,
    /// The subnet id.
    pub subnet: Option<String>,
    /// Subnet ids in order of preference, instead of `subnet`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subnets: Vec<String>,
    /// Security group ids.
    pub security_groups: Vec<String>,
    /// The name of an SSH key pair.
    pub key_name: Option<String>,
    /// The name of an IAM instance profile.
    pub instance_profile: Option<String>,
    /// The URL of the API. `None`: the region's.
    pub endpoint: Option<String>,
    /// The URL that spot workers poll for notices. `None`: EC2's.
    pub spot_notice_url: Option<String>,
    /// The secret with the access key id. `None`: the server's `AWS_*` variables.
    pub access_key_secret: Option<String>,
    /// The secret with the secret access key.
    pub secret_key_secret: Option<String>,
    /// The secret with the session token.
    pub session_token_secret: Option<String>,
}

/// The `command` section.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProviderCommandSpec {
    /// The program and its first arguments.
    pub run: Vec<String>,
    /// Environment variables.
    pub env: BTreeMap<String, String>,
    /// Environment variables, each with the name of the secret that holds its value.
    pub secrets: BTreeMap<String, String>,
}

impl ProviderSpec {
    /// The value of `provider`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Slurm(_) => "slurm",
            Self::Ec2(_) => "ec2",
            Self::Command(_) => "command",
        }
    }

    /// Whether the provider runs unsandboxed programs on the leader.
    pub fn runs_programs(&self) -> bool {
        !matches!(self, Self::Ec2(_))
    }

    /// Whether a field is set that servers before data format 4 refuse to read. Such fields are
    /// not serialized while they are unset.
    pub fn needs_format_4(&self) -> bool {
        match self {
            Self::Slurm(slurm) => !slurm.omit.is_empty(),
            Self::Ec2(ec2) => {
                !ec2.instance_types.is_empty()
                    || !ec2.subnets.is_empty()
                    || ec2.launch_template.is_some()
                    || ec2.disk_size.is_some()
            }
            Self::Command(_) => false,
        }
    }

    /// The secrets that the provider reads.
    pub fn secrets(&self) -> Vec<&str> {
        match self {
            Self::Slurm(_) => Vec::new(),
            Self::Ec2(ec2) => [
                &ec2.access_key_secret,
                &ec2.secret_key_secret,
                &ec2.session_token_secret,
            ]
            .into_iter()
            .filter_map(Option::as_deref)
            .collect(),
            Self::Command(command) => command.secrets.values().map(String::as_str).collect(),
        }
    }

    /// Whether both provider configs list the same set of machines, as far as their settings show.
    pub fn lists_same_machines(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Ec2(a), Self::Ec2(b)) => a.region == b.region && a.endpoint == b.endpoint,
            _ => self.name() == other.name(),
        }
    }
}

impl PoolSpec {
    /// The highest value of [`Self::max`].
    pub const MACHINES_MAX: u32 = 5_000;

    /// The time limit of a Slurm job, in minutes. It leaves time before the warning signal.
    pub fn slurm_minutes(&self) -> u64 {
        self.max_lifetime
            .0
            .div_ceil(60_000)
            .max(SLURM_WARNING_MINUTES + 1)
    }

    /// How long a machine can be relied on to run tasks.
    pub fn usable_lifetime(&self) -> Millis {
        match self.provider {
            ProviderSpec::Slurm(_) => {
                let until_signal = (self.slurm_minutes() - SLURM_WARNING_MINUTES) * 60_000;
                self.max_lifetime.min(Millis(until_signal))
            }
            ProviderSpec::Ec2(_) | ProviderSpec::Command(_) => self.max_lifetime,
        }
    }

    /// The body of `PUT /pools/{name}`, which [`parse_pool_request`] reads back.
    pub fn to_wire(&self) -> Value {
        wire::pool::to_wire(self)
    }
}

/// Parses a pool file in YAML, JSON or TOML.
///
/// # Errors
/// Returns the position and field of the first problem.
pub fn parse_pool_file(name: &str, bytes: &[u8]) -> Result<PoolSpec, SpecError> {
    document::with_file(name, bytes, decode::pool)
}

/// Parses the body of `PUT /pools/{name}`.
///
/// # Errors
/// Returns the position and field of the first problem.
pub fn parse_pool_request(bytes: &[u8]) -> Result<PoolSpec, SpecError> {
    wire::with_body(bytes, decode::pool)
}
