//! The services with routes that a server has, and the settings of theirs that tests change.

use std::sync::Arc;
use std::time::Duration;

use prism_gateway::service::LeaderService;
use prism_gateway::{GatewayConfig, LoginProvider, SecretReader, VaultSecrets};

/// The settings that tests change.
#[derive(Debug)]
pub struct TestServices {
    /// The backup service.
    pub backups: Arc<dyn LeaderService>,
    /// The time between renewals of a login.
    pub login_renewal: Duration,
    /// The source of secrets that are kept in Vault.
    pub secret_reader: Option<Arc<dyn SecretReader>>,
    /// The time between reads of those secrets.
    pub secret_refresh: Duration,
}

impl Default for TestServices {
    fn default() -> Self {
        Self {
            backups: Arc::new(prism_backup_service::BackupService::default()),
            login_renewal: Duration::from_secs(600),
            secret_reader: None,
            secret_refresh: Duration::from_secs(60),
        }
    }
}

impl TestServices {
    /// A configuration with these services and short timeouts.
    pub fn config(self) -> GatewayConfig {
        GatewayConfig {
            start_wait: Duration::from_secs(10),
            keep_alive: Duration::from_millis(50),
            drain_timeout: Duration::from_millis(200),
            services: vec![
                Arc::new(prism_webhooks::WebhookService),
                Arc::new(prism_pipelines::PipelineService),
                self.backups,
                Arc::new(prism_federation::FederationService),
                Arc::new(LoginProvider::new(
                    &prism_oidc::OidcClient,
                    self.login_renewal,
                )),
                Arc::new(prism_stacks::StackService {
                    checkout_dir: std::env::temp_dir(),
                    docker_host: None,
                }),
                Arc::new(VaultSecrets {
                    reader: self.secret_reader,
                    refresh: self.secret_refresh,
                }),
            ],
            ..GatewayConfig::new("n1", "1.2.3")
        }
    }
}
