//! Server TLS configurations: the certificate and allowed client roles for each cluster protocol.

use std::sync::{Arc, PoisonError};

use prism_pki::{
    IdentityError, NotTrusted, Role, TrustStore, accept, accept_returning, accept_strangers,
};
use rustls::ServerConfig;

use crate::connections::Connections;
use crate::{ClusterListener, MemberError, Membership, alpn};

/// What a connection may be for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TlsPurpose {
    Join,
    JoinEtcd,
    JoinVault,
    Renew,
    Return,
    Session,
    Where,
    Raft,
    Api,
    Root,
    Cohort,
}

impl TlsPurpose {
    const ALL: [(Self, &[u8]); 11] = [
        (Self::Return, alpn::RETURN),
        (Self::Where, alpn::WHERE),
        (Self::Raft, alpn::RAFT),
        (Self::Api, alpn::API),
        (Self::Root, alpn::ROOT),
        (Self::Join, alpn::JOIN),
        (Self::JoinEtcd, alpn::JOIN_ETCD),
        (Self::JoinVault, alpn::JOIN_VAULT),
        (Self::Renew, alpn::RENEW),
        (Self::Session, alpn::SESSION),
        (Self::Cohort, alpn::COHORT),
    ];

    pub(crate) fn of(protocol: &[u8]) -> Option<Self> {
        let known = Self::ALL.iter().find(|(_, name)| *name == protocol);
        known.map(|(purpose, _)| *purpose)
    }
}

/// How it shows itself, for each purpose.
pub(crate) struct ServerTlsConfigs {
    join: [Arc<ServerConfig>; 3],
    /// For what all members come for.
    members: [Arc<ServerConfig>; 3],
    returning: Arc<ServerConfig>,
    /// For what only servers come for.
    servers: [Arc<ServerConfig>; 3],
}

pub(crate) fn tls_configs(
    me: &Membership,
    trust: &Arc<TrustStore>,
    connections: &Arc<Connections>,
) -> Result<ServerTlsConfigs, MemberError> {
    let refused = || {
        let connections = Arc::clone(connections);
        Arc::new(move |why: &NotTrusted| {
            tracing::warn!(%why, "refused an untrusted connection");
            connections.refuse(why.kind());
        })
    };
    let shown = (&me.key, &me.chain[..]);
    let mut with_root = me.chain.clone();
    with_root.extend(me.roots.iter().filter(|r| !me.chain.contains(r)).cloned());
    let speaks = |config: Result<ServerConfig, IdentityError>, protocol: &[u8]| {
        config.map(|mut config| {
            config.alpn_protocols = vec![protocol.to_vec()];
            Arc::new(config)
        })
    };
    let members: &'static [Role] = &[Role::Server, Role::Worker];
    let servers: &'static [Role] = &[Role::Server];
    let face =
        |roles, protocol: &[u8]| speaks(accept(trust.clone(), roles, shown, refused()), protocol);
    let stranger = |protocol: &[u8]| speaks(accept_strangers((&me.key, &with_root)), protocol);
    Ok(ServerTlsConfigs {
        returning: speaks(
            accept_returning(trust.clone(), shown, refused()),
            alpn::RETURN,
        )?,
        join: [
            stranger(alpn::JOIN)?,
            stranger(alpn::JOIN_ETCD)?,
            stranger(alpn::JOIN_VAULT)?,
        ],
        members: [
            face(members, alpn::RENEW)?,
            face(members, alpn::SESSION)?,
            face(members, alpn::WHERE)?,
        ],
        servers: [
            face(servers, alpn::RAFT)?,
            face(servers, alpn::API)?,
            face(servers, alpn::ROOT)?,
        ],
    })
}

impl ClusterListener {
    /// How it shows itself to those who come for this, if it does.
    pub(crate) fn face(&self, purpose: TlsPurpose) -> Option<Arc<ServerConfig>> {
        let tls_configs = self
            .tls_configs
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        Some(match purpose {
            TlsPurpose::Cohort => {
                let cohort = self.cohort.lock().unwrap_or_else(PoisonError::into_inner);
                return cohort.clone();
            }
            TlsPurpose::Join => tls_configs.join[0].clone(),
            TlsPurpose::JoinEtcd => tls_configs.join[1].clone(),
            TlsPurpose::JoinVault => tls_configs.join[2].clone(),
            TlsPurpose::Renew => tls_configs.members[0].clone(),
            TlsPurpose::Return => tls_configs.returning.clone(),
            TlsPurpose::Session => tls_configs.members[1].clone(),
            TlsPurpose::Where => tls_configs.members[2].clone(),
            TlsPurpose::Raft => tls_configs.servers[0].clone(),
            TlsPurpose::Api => tls_configs.servers[1].clone(),
            TlsPurpose::Root => tls_configs.servers[2].clone(),
        })
    }
}
