//! Pool files, and the job fields for pools, other clusters and verification.

use prism_spec::{Submission, parse_file, parse_pool_file, parse_pool_request, parse_wire};
use prism_types::Millis;

const HEAD: &str = "pool: p\nmax: 3\nmachine: {cpu: 2, memory: 4Gi}\n";
const EC2: &str =
    "provider: ec2\nec2:\n  region: eu-west-1\n  instance_type: t3.small\n  image: ami-1\n";

fn job(fields: &str) -> Result<Submission, String> {
    let text = format!("command: [x]\n{fields}");
    let document = parse_file("a.yaml", text.as_bytes()).map_err(|error| error.to_string())?;
    Ok(document.resolve(Default::default()).unwrap())
}

#[test]
fn a_request_carries_every_field_of_a_pool_file() {
    let common = "idle_timeout: 1500ms\nlabels: {a: b}\nnamespaces: [lab]\nsecret_namespace: ops\nworker: {setup: \"a\\nb\", join: 's:1', args: [-x], shutdown: ''}\n";
    for provider in [
        "provider: slurm",
        "provider: slurm\nslurm: {omit: [--mem]}",
        "provider: ec2\nec2: {region: r, launch_template: t, launch_template_version: 3}",
        "provider: ec2\nec2: {region: r, image: ami-1, instance_types: [a, b], subnets: [c, d], disk_size: 100Gi}",
        "provider: slurm\nslurm: {partition: short, account: 17, args: [--qos=low]}",
        "provider: command\ncommand: {run: [./p, a], env: {A: 1}, secrets: {TOKEN: cloud}}",
        &format!(
            "{EC2}  spot: true\n  max_price: 0.10\n  security_groups: sg-1\n  access_key_secret: a\n  secret_key_secret: b"
        ),
    ] {
        let sent =
            parse_pool_file("p.yaml", format!("{HEAD}{common}{provider}").as_bytes()).unwrap();
        let received = parse_pool_request(sent.to_wire().to_string().as_bytes()).unwrap();
        assert_eq!(received, sent, "{provider}");
    }
}

#[test]
fn a_wrong_pool_file_names_the_field() {
    for (fields, expected) in [
        ("provider: gcp", "slurm, ec2 or command"),
        ("provider: ec2", "ec2"),
        ("provider: ec2\nec2: {region: r, image: i}", "instance_type"),
        (
            "provider: ec2\nec2: {region: r, launch_template: t, disk_size: 9Gi}",
            "root_device",
        ),
        ("provider: slurm\nslurm: {omit: [--job-name]}", "--mem"),
        (&format!("{EC2}  instance_types: [a]"), "cannot be combined"),
        (&format!("{EC2}  disk_size: 100"), "ec2.disk_size"),
        ("provider: slurm\ncommand: {run: x}", "does not apply"),
        ("provider: command\ncommand: {run: []}", "`run`"),
        ("provider: slurm\nidle_timeout: 0", "idle_timeout"),
        ("provider: slurm\nworker: {join: server}", "HOST:PORT"),
        (
            "provider: slurm\nslurm: {partition: \"a\\nb\"}",
            "slurm.partition",
        ),
        (&format!("{EC2}  max_price: 1"), "spot: true"),
        (&format!("{EC2}  access_key_secret: a"), "secret_key_secret"),
        (&format!("{EC2}  endpoint: localhost"), "ec2.endpoint"),
    ] {
        let error = parse_pool_file("p.yaml", format!("{HEAD}{fields}").as_bytes()).unwrap_err();
        assert!(error.to_string().contains(expected), "{fields}: {error}");
    }
}

#[test]
fn job_and_sweep_requests_carry_the_offload_rules() {
    for head in ["job: a\nverify: 2", "sweep: a\nspace: {n: [1]}"] {
        let rules =
            "pools: [b, '*']\noverflow: {clusters: c}\nrerun_after: 1h\nexport_secrets: true";
        let sent = job(&format!("{head}\n{rules}")).unwrap();
        let received = parse_wire(sent.wire_kind(), sent.to_wire().to_string()).unwrap();
        assert_eq!(received.spec.attached, sent.spec.attached);
        assert_eq!(
            received
                .spec
                .attached
                .offload
                .overflow
                .as_ref()
                .unwrap()
                .after,
            Millis(300_000)
        );
    }
}

#[test]
fn contradictory_offload_rules_are_refused() {
    for (fields, expected) in [
        ("job: a\nrerun_after: 1h", "`cluster` or `overflow`"),
        (
            "job: a\ncluster: b\nrerun_after: 1h\nsingle_instance: true",
            "single_instance",
        ),
        ("job: a\npools: p\nservices: [db]", "services"),
        ("job: a\noverflow: {after: 1m}", "clusters"),
        ("job: a\nverify: 3", "verify"),
        ("sweep: a\nspace: {n: [1]}\nverify: 2", "only to jobs"),
    ] {
        let error = job(fields).unwrap_err();
        assert!(error.contains(expected), "{fields}: {error}");
    }
}

#[test]
fn a_pool_without_newer_settings_stores_only_the_fields_of_format_3() {
    for (provider, count) in [("provider: slurm", 3), (EC2, 14)] {
        let spec = parse_pool_file("p.yaml", format!("{HEAD}{provider}").as_bytes()).unwrap();
        let stored = serde_json::to_value(&spec.provider).unwrap();
        let fields = stored[spec.provider.name()].as_object().unwrap();
        assert_eq!(fields.len(), count);
        assert!(!spec.provider.needs_format_4());
    }
}
