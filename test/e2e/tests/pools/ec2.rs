//! The `ec2` provider, with moto behind the stand-in in `ec2.py`.

use std::fs;
use std::process::Command;

use prism_e2e::{Api, Running, Server, until};
use prism_test_kit::{every_test, long};
use serde_json::{Value, json};

use super::{
    apply, finishes_and_shrinks, offline, pause_message, pool_spec, set_secret, start_server,
    submit_large_job,
};

every_test!(needs(root, iproute2, moto));

struct MockCloud {
    server: Server,
    api: Api,
    _stand_in: Running,
}

impl MockCloud {
    fn start(secret_key: &str, spot: bool, faults: &[&str]) -> Self {
        let server = start_server();
        let mut command = Command::new("/opt/prism-test/moto/bin/python");
        command
            .arg(server.place.write("ec2.py", include_str!("ec2.py")))
            .args(faults)
            .env_clear()
            .env("PATH", std::env::var_os("PATH").expect("a PATH"))
            .env("HOME", server.place.work())
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("MOTO_EC2_LOAD_DEFAULT_AMIS", "false");
        let stand_in = server.place.launch(command);
        let address = until("the stand-in's address", || {
            Some(stand_in.stdout().split_once('\n')?.0.to_owned())
        });
        set_secret(&server, "aws-key", "dummy-access-key");
        set_secret(&server, "aws-secret", secret_key);
        set_secret(&server, "aws-token", "dummy-session-token");
        let settings = json!({
            "region": "us-east-1",
            "instance_type": "c5.xlarge",
            "image": "ami-12345678",
            "spot": spot,
            "endpoint": format!("http://{address}"),
            "spot_notice_url": format!("http://{address}"),
            "access_key_secret": "aws-key",
            "secret_key_secret": "aws-secret",
            "session_token_secret": "aws-token",
        });
        let mut spec = pool_spec(&server, "ec2", settings);
        if faults.contains(&"list-late") {
            spec["listing_delay"] = json!("6s");
        }
        apply(&server, &spec);
        Self {
            server,
            api: Api {
                address,
                token: None,
            },
            _stand_in: stand_in,
        }
    }

    /// Waits until moto has no live instance of the pool, and returns the terminated ones.
    fn terminated_instances(&self) -> Vec<Value> {
        until("every instance to be terminated", || {
            let listed = self.api.get("/instances").expect(200).json();
            let (ours, others): (Vec<Value>, Vec<Value>) = (listed.as_array()?.iter().cloned())
                .partition(|instance| instance["cluster"] != "another");
            assert_eq!(others[0]["state"], "running");
            let is_done = ours.iter().all(|one| one["state"] == "terminated");
            is_done.then_some(ours)
        })
    }
}

#[test]
#[long]
fn a_large_job_grows_a_spot_pool_which_then_shrinks_to_zero() {
    let name = "ec2::a_large_job_grows_a_spot_pool_which_then_shrinks_to_zero";
    offline(name, || {
        let cloud = MockCloud::start("dummy-secret-key", true, &[]);
        finishes_and_shrinks(&cloud.server, &submit_large_job(&cloud.server));
        let instances = cloud.terminated_instances();
        assert!(!instances.is_empty());
        assert!(instances.iter().all(|one| one["lifecycle"] == "spot"));
        until("the shutdown command", || {
            fs::metadata(cloud.server.place.work().join("shutdowns")).ok()
        });
    });
}

#[test]
fn lost_responses_and_late_listings_leak_no_instance() {
    let name = "ec2::lost_responses_and_late_listings_leak_no_instance";
    offline(name, || {
        let faults = ["lose-responses", "list-late", "duplicate"];
        let cloud = MockCloud::start("dummy-secret-key", false, &faults);
        finishes_and_shrinks(&cloud.server, &submit_large_job(&cloud.server));
        assert!(cloud.terminated_instances().len() >= 2);
    });
}

#[test]
#[long]
fn a_wrong_secret_key_pauses_the_pool() {
    offline("ec2::a_wrong_secret_key_pauses_the_pool", || {
        let cloud = MockCloud::start("wrong-secret-key", false, &[]);
        submit_large_job(&cloud.server);
        let message = pause_message(&cloud.server);
        assert!(message.contains("AuthFailure"), "{message}");
        assert!(cloud.terminated_instances().is_empty());
    });
}
