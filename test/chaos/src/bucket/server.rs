//! Runs MinIO on the harness's loopback device, and adds its bucket as a repository.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use prism_api::routes;
use prism_e2e::{Running, TestEnv};
use serde_json::json;

use super::FaultyProxy;
use crate::backups::PASSPHRASE;
use crate::cluster_client::ClusterClient;
use crate::operator::eventually;

pub const REPOSITORY: &str = "bucket";
const MINIO: &str = "/opt/prism-test/servers/bin/minio";
/// On the bridge, because each node has a loopback device of its own.
const PROXY_ADDRESS: &str = "10.73.0.254:9000";
const SERVER_PORT: u16 = 9001;
const USER: &str = "chaos-user";
const PASSWORD: &str = "chaos-password";

#[derive(Debug)]
pub struct TestBucket {
    pub proxy: FaultyProxy,
    // Dropped in this order.
    _server: Running,
    _place: TestEnv,
}

impl TestBucket {
    pub fn require_program() -> Result<()> {
        ensure!(
            Path::new(MINIO).exists(),
            "MinIO is missing; sudo scripts/setup-test-host --long installs it"
        );
        Ok(())
    }

    pub fn deploy(client: &ClusterClient) -> Result<Self> {
        let place = TestEnv::new();
        // MinIO takes a directory for a bucket.
        std::fs::create_dir(place.data().join("backups"))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, SERVER_PORT));
        let mut command = Command::new(MINIO);
        command
            .args(["server", &format!("--address={address}")])
            .arg(place.data())
            .env_clear()
            .env("HOME", place.work())
            .envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)])
            .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|it| (it, "off")));
        let server = place.launch(command);
        let proxy = FaultyProxy::start(TcpListener::bind(PROXY_ADDRESS)?, address);
        let body = json!({
            "location": format!("http://{PROXY_ADDRESS}/backups/chaos"),
            "passphrase": PASSPHRASE,
            "variables": {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD},
        });
        eventually("the bucket to become a repository", || {
            client.call(routes::RepositoryPut.at(REPOSITORY).any_json(&body))
        })?;
        Ok(Self {
            proxy,
            _server: server,
            _place: place,
        })
    }
}
