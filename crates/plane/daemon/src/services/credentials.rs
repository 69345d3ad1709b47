//! Keeps the proxy's tunnel credentials equal to the node's own.

use std::sync::Arc;
use std::time::Duration;

use prism_cluster::{ClusterListener, Membership};
use prism_pki::{DenyList, pem_of};
use prism_proxy::{ProxyClient, TunnelCredentials};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::worker_dialer::Dialer;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The owner of a node's identity. The file on disk can be older, as when the disk is full.
pub(crate) enum CredentialSource {
    Server(Arc<ClusterListener>),
    /// Workers have no denylist. They rely on the peers in the service table.
    Worker(Arc<Dialer>),
}

impl CredentialSource {
    /// Sends the credentials now, and again after each renewal, root rotation and denial.
    pub(crate) fn follow(self, proxy: ProxyClient, stop: CancellationToken) -> JoinHandle<()> {
        let mut sent = None;
        let mut send = move || {
            if let Some(current) = self.read()
                && sent.as_ref() != Some(&current)
            {
                proxy.set_credentials(current.clone());
                sent = Some(current);
            }
        };
        send();
        tokio::spawn(async move {
            while stop
                .run_until_cancelled(tokio::time::sleep(POLL_INTERVAL))
                .await
                .is_some()
            {
                send();
            }
        })
    }

    fn read(&self) -> Option<TunnelCredentials> {
        match self {
            Self::Server(listener) => Some(listener.with_identity(credentials)),
            Self::Worker(dialer) => {
                dialer.try_with_identity(|me| credentials(me, &DenyList::default()))
            }
        }
    }
}

fn credentials(me: &Membership, denied: &DenyList) -> TunnelCredentials {
    // `holders` is omitted, because the certificates that a removed server issued stay valid.
    let nodes = denied.nodes.iter().map(ToString::to_string);
    TunnelCredentials {
        chain_pem: pem_of(&me.chain),
        key_pem: me.key.to_pem(),
        roots_pem: pem_of(&me.roots),
        denied: nodes
            .chain(denied.certificates.iter().map(ToString::to_string))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use prism_pki::{ClusterId, Fingerprint};
    use prism_types::{Id, NodeId};

    use super::*;

    fn member() -> Membership {
        Membership::found(ClusterId(Id::new(1, 2)), NodeId::new(1, 1), 1_000_000).unwrap()
    }

    #[test]
    fn credentials_stay_equal_until_a_renewal() {
        let (mut me, denied) = (member(), DenyList::default());
        let before = credentials(&me, &denied);
        assert_eq!(credentials(&me, &denied), before);
        me.renew_own(2_000_000).unwrap();
        assert_ne!(credentials(&me, &denied), before);
    }

    #[test]
    fn denials_are_passed_on_but_removed_servers_remain_issuers() {
        let (node, certificate) = (NodeId::new(1, 2), Fingerprint([7; 32]));
        let denied = DenyList {
            nodes: [node].into(),
            certificates: [certificate].into(),
            holders: [NodeId::new(1, 3)].into(),
            all_but: None,
        };
        assert_eq!(
            credentials(&member(), &denied).denied,
            [node.to_string(), certificate.to_string()]
        );
    }
}
