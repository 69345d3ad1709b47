//! Adds limits and valid examples to the request schemas.

use prism_spec::fields::schema::scalar;
use serde_json::{Value, json};

use crate::{Definitions, Op};

/// An example request whose private key was discarded.
const CERTIFICATE_REQUEST: &str = "\
-----BEGIN CERTIFICATE REQUEST-----
MIHNMHQCAQAwEjEQMA4GA1UEAwwHZXhhbXBsZTBZMBMGByqGSM49AgEGCCqGSM49
AwEHA0IABOV6Wc9vRMIrkbxkRAxXjLUDKDFMnCUqrrXxvo5YbGNq6OmYAFADD0Sh
JsFwVh+vD63qsvNucaRCAysZnAA5/y6gADAKBggqhkjOPQQDAgNJADBGAiEAqo+x
9H1otaC0n50O/CCbhDLj+M31BdQ3rnUf5GAjwcQCIQDaWE3armvfQlGuu7//09If
k2D5z/7XupLVAM9OJ6SFXA==
-----END CERTIFICATE REQUEST-----
";

/// String fields that also accept a number.
const SCALARS: &[(&str, &[&str])] = &[
    ("CaIssue", &["expires_in"]),
    ("DrainBody", &["deadline"]),
    ("ExecBody", &["timeout", "env/additionalProperties"]),
    (
        "JoinTokenCreate",
        &["expires_in", "labels/additionalProperties"],
    ),
    ("LabelsBody", &["set/additionalProperties"]),
    ("Quota", &["cpu", "memory", "disk"]),
    ("RetentionChange", &["keep", "keep_jobs", "keep_size"]),
    ("SignalBody", &["signal"]),
    (
        "StackBody",
        &[
            "revision_id",
            "env/additionalProperties",
            "labels/additionalProperties",
        ],
    ),
    ("TimeoutBody", &["timeout"]),
    ("TokenCreate", &["expires_in"]),
    ("VolumeCreate", &["size"]),
    ("VolumeImportBody", &["size"]),
    ("WebhookBody", &["labels/additionalProperties"]),
];

pub(super) fn refine(defs: &mut Definitions) {
    let mut change = |name: &str, field: &str, how: &dyn Fn(&mut Value)| {
        how(defs
            .get_mut(name)
            .and_then(|schema| schema.pointer_mut(&format!("/properties/{field}")))
            .expect("it is a field of a request"));
    };
    for (name, fields) in SCALARS {
        for field in *fields {
            change(name, field, &|schema| {
                *schema = scalar(
                    schema["description"]
                        .as_str()
                        .unwrap_or("A string or number"),
                )
            });
        }
    }
    let token = json!({"name": {"minLength": 1, "maxLength": 100}, "namespaces": {"minItems": 1, "maxItems": 64}, "resources": {"minItems": 1}, "verbs": {"minItems": 1}});
    let limits = json!({
        "CaDeny": {"why": {"maxLength": 400}},
        "CaIssue": token,
        "ChannelOpen": {"connect": {"minimum": 1}, "listen": {"minimum": 1}},
        "ExecBody": {"id": {"pattern": "^[a-z0-9-]{1,26}$"}, "argv": {"minItems": 1, "maxItems": 65_536}},
        "JoinTokenCreate": {"uses": {"minimum": 1, "maximum": 10_000}, "from": {"maxItems": 64}, "labels": {"maxProperties": 64}},
        "RollbackBody": {"revision": {"minimum": 1}},
        "ScaleBody": {"replicas": {"maximum": prism_spec::limits::REPLICAS_MAX}},
        "TokenCreate": token,
        "TtySize": {"rows": {"minimum": 1}, "columns": {"minimum": 1}},
        "WebhookBody": {"events": {"minItems": 1}},
    });
    for (name, fields) in entries(&limits) {
        for (field, keywords) in entries(fields) {
            change(name, field, &|schema| {
                entries(keywords).for_each(|(keyword, value)| schema[keyword] = value.clone())
            });
        }
    }
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

pub(super) fn example(op: Op) -> Value {
    let sweep = |x: &[u8]| json!({"sweep": "lowest", "command": "printf '{\"loss\": %s}' {x}", "space": {"x": x}, "objective": {"minimize": "loss"}});
    match op {
        Op::JobSubmit => {
            json!({"job": "hello", "command": ["echo", "{index}"], "array": 3, "timeout": "5m"})
        }
        Op::SweepSubmit => sweep(&[2, 3]),
        Op::PipelineSubmit => json!({"pipeline": "greet", "stages": [
            {"job": "write", "command": "echo hello > word", "outputs": "word"},
            {"job": "read", "command": "cat in/word", "inputs": [{"job": "write", "at": "in"}]},
        ]}),
        Op::SweepExtend => sweep(&[1, 2, 3]),
        Op::SandboxCreate => json!({"name": "box", "timeout": "30m", "resources": {"cpu": "100m"}}),
        Op::WorkloadApply | Op::WorkloadPlan => {
            json!({"workload": "clock", "command": "while sleep 1; do date; done"})
        }
        Op::ScheduleApply => {
            json!({"job": "nightly", "command": ["date"], "schedule": {"cron": "0 3 * * *"}})
        }
        Op::StackApply | Op::StackPlan | Op::StackBinds => {
            json!({"compose": "services:\n  web:\n    image: nginx:${TAG}\n", "env": {"TAG": "1.27"}})
        }
        Op::SecretLink => json!({"vault": "secret/app#password"}),
        Op::WorkloadEdit | Op::WorkloadEditPlan => json!({"set_env": {"LOG_LEVEL": "debug"}}),
        Op::WorkloadScale => json!({"replicas": 2}),
        Op::WorkloadRollback => json!({"revision": 1}),
        Op::SandboxUpdate => json!({"pause_retention": "24h"}),
        Op::SandboxTimeout => json!({"timeout": "30m"}),
        Op::ExecStart | Op::WorkloadExecStart | Op::AgentExecStart | Op::TaskExecStart => {
            json!({"argv": ["echo", "hello"], "timeout": "30s"})
        }
        Op::ExecSignal
        | Op::SandboxSignal
        | Op::WorkloadExecSignal
        | Op::AgentExecSignal
        | Op::TaskExecSignal => json!({"signal": "TERM"}),
        Op::ExecResize | Op::WorkloadExecResize | Op::AgentExecResize | Op::TaskExecResize => {
            json!({"rows": 24, "columns": 80})
        }
        Op::ChannelOpen | Op::WorkloadChannelOpen | Op::AgentChannelOpen | Op::TaskChannelOpen => {
            json!({"pack": ["/work"]})
        }
        Op::NodeDrain => json!({"deadline": "10m"}),
        Op::NodeLabel => json!({"set": {"rack": "2"}}),
        Op::TokenCreate => json!({"name": "ci", "role": "submitter", "expires_in": "90d"}),
        Op::CaIssue => {
            json!({"name": "example", "role": "viewer", "expires_in": "1d", "request": CERTIFICATE_REQUEST})
        }
        Op::CaDeny => json!({"certificate": "0".repeat(64), "why": "the laptop was lost"}),
        Op::CaAllow => json!({"certificate": "0".repeat(64)}),
        Op::JoinTokenCreate => json!({"uses": 1, "expires_in": "1h"}),
        Op::NamespacePut => json!({"cpu": "8", "memory": "16Gi"}),
        Op::NamespaceGrant => json!({"add_hosts": ["*.team.example.com"]}),
        Op::AllowanceSet => json!({"holder": "namespace:default", "cpu_hours": "500"}),
        Op::NamespaceRetention => json!({"keep": "90d"}),
        Op::ImageImport => json!({"tree": "ab".repeat(32), "file": "debian.tar"}),
        Op::ImageLoad => json!({"path": "/srv/images/debian.tar"}),
        Op::ImagePull => json!({"name": "python:3.12-slim"}),
        Op::ContentMissing => json!({"sha256": ["0".repeat(64)]}),
        Op::OrphanPause => json!({"owner": "ci"}),
        Op::VolumePut => json!({"size": "1Gi"}),
        Op::WebhookPut => json!({"url": "https://ci.example/prism", "events": ["job.failed"]}),
        _ => agent_example(op),
    }
}

fn agent_example(op: Op) -> Value {
    match op {
        Op::PoolApply => {
            json!({"pool": "burst", "provider": "slurm", "machine": {"cpu": 4, "memory": "8Gi"}, "max": 10})
        }
        Op::RemoteClusterPut => {
            json!({"url": "https://site-b.example:8008", "pin": "0".repeat(64), "token": "pt_example"})
        }
        Op::AgentPut => json!({"agent": "nap", "command": ["sleep", "600"]}),
        Op::AgentUpgrade => json!({"agent": "nap", "command": ["sleep", "900"]}),
        Op::AgentFork => json!({"name": "retry", "at": 1, "message": {"body": "Try another way"}}),
        Op::AgentTypePut => json!({"agent": "chat", "command": ["sleep", "600"]}),
        Op::AgentTypeRollback => json!({"version": 1}),
        Op::AgentTaskCreate => json!({"key": "order-17", "context": "ada", "body": "Hello"}),
        Op::AgentTaskApprove => json!({"key": "order-17-yes", "approve": true}),
        Op::CallerTokenCreate => json!({"caller": "acme", "expires_in": "90d"}),
        Op::AgentTurnCancel => json!({"message": "1"}),
        Op::AgentResume => json!({"budget": {"cost": 20}}),
        Op::AgentSend | Op::TopicPublish => json!({"body": {"focus": "tides"}}),
        Op::AgentCallCreate => json!({"method": "review", "body": {"draft": 2}}),
        Op::AgentTokenCreate => json!({"kind": "client", "expires_in": "1h"}),
        Op::AgentApprove => json!({"approve": true, "comment": "within the limit"}),
        Op::TemplatePut => json!({"if_version": 0, "snapshots": [], "document": "{}"}),
        Op::BuildCreate => json!({"name": "web", "dockerfile": "FROM host\nWORKDIR /app\n"}),
        Op::SharedKeyPut => json!({"value": {"phase": 1}, "if_version": 0}),
        Op::AgentStart => json!({"methods": {"review": {"input": {"type": "object"}}}}),
        Op::AgentStep => json!({"name": "search", "input": "tides", "on_crash": "retry"}),
        Op::AgentFinish => json!({"name": "search", "result": 3, "usage": {"tokens": 120}}),
        Op::AgentWait => json!({"steps": ["search"], "timeout": "10s"}),
        Op::AgentCancelSteps => json!({"steps": ["fetch"]}),
        Op::AgentQuery => json!({"methods": ["status"]}),
        Op::AgentStash => json!({"number": 1, "state": {"page": 2}}),
        Op::AgentComplete => json!({"result": {"sources": 3}}),
        Op::AgentFail => json!({"message": "no source was found"}),
        _ => backup_example(op),
    }
}

fn backup_example(op: Op) -> Value {
    match op {
        Op::RepositoryPut => json!({"location": "node://n2", "passphrase": "a long passphrase"}),
        Op::RepositoryPassphrase => json!({"passphrase": "another long passphrase"}),
        Op::VolumeImport => json!({"size": "1Gi"}),
        Op::VolumeMove | Op::NodeRecover => json!({"to": "n2"}),
        Op::VolumeBackupSchedule | Op::StackBackupSchedule | Op::ClusterBackupSchedule => {
            json!({"every": "6h", "keep": 10})
        }
        _ => model_example(op),
    }
}

fn model_example(op: Op) -> Value {
    match op {
        Op::ModelBudgetSet => json!({"usd": "20"}),
        Op::ModelPriceSet => json!({"model": "llama-*", "input": 0.05, "output": 0.2}),
        _ => login_example(op),
    }
}

fn login_example(op: Op) -> Value {
    let callback = "https://prism.example:8008/ui/login/callback";
    match op {
        Op::OidcSet => {
            json!({"issuer": "https://id.example", "client_id": "prism", "redirect_uris": [callback]})
        }
        Op::OidcGroupSet => json!({"group": "research", "role": "submitter"}),
        Op::OidcLoginStart => json!({"redirect_uri": callback}),
        Op::OidcLoginFinish => {
            json!({"redirect_uri": callback, "secret": "0".repeat(64), "state": "example", "code": "example"})
        }
        Op::RouteLoginCreate => json!({"origin": "https://app.example", "state": "0".repeat(64)}),
        Op::DeviceLoginPoll => json!({"hash": "0".repeat(64), "device": "laptop"}),
        _ => json!({}),
    }
}
