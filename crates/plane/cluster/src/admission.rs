//! Handles join and certificate renewal requests on the leader.

use std::net::IpAddr;

use prism_control::{Control, LeaderState};
use prism_pki::{IdentityError, JoinSecret, Peer, Role, requested};
use prism_state::{Command, DataFormat, Join, MemberRole};
use prism_types::{NodeId, Reason, Rejection};

use crate::ClusterListener;
use crate::cluster_listener::unix_now;
use crate::exchange::{ForServer, JoinGrant, JoinRequest, JoinResponse};
use crate::vault::{ClusterBackends, other_issuer};

pub(crate) fn no_issuer() -> Rejection {
    let why =
        "this server lacks an issuing certificate or its root certificate; try another server";
    Rejection::retryable(Reason::Unsupported, why)
}

/// A server that keeps the state elsewhere would never have it.
fn other_store(on_etcd: bool) -> Rejection {
    let why = match on_etcd {
        true => {
            "this cluster stores its state in etcd; start this server with --store=etcd and the same endpoints and prefix as the other servers; the token was not consumed"
        }
        false => {
            "this cluster uses the built-in Raft store; start this server without --store=etcd; the token was not consumed"
        }
    };
    Rejection::new(Reason::Conflict, why)
}

pub(crate) fn refusal(why: &IdentityError) -> Rejection {
    let reason = match why {
        IdentityError::Read { .. } => Reason::Invalid,
        IdentityError::Make { .. } | IdentityError::IssuerEnds { .. } => Reason::Internal,
    };
    Rejection::new(reason, why.to_string())
}

impl ClusterListener {
    /// The leader, if it is here; otherwise what to answer.
    fn leader(&self) -> Result<Control, JoinResponse> {
        match self.links.seats.now() {
            LeaderState::Here(control) => Ok(control),
            LeaderState::There(address) => Err(JoinResponse::Elsewhere(address)),
            LeaderState::Nowhere => {
                let why = "the cluster currently has no leader; nothing was changed; try again";
                Err(JoinResponse::No(Rejection::retryable(
                    Reason::NotLeader,
                    why,
                )))
            }
        }
    }

    /// Decides about a node that asks to join. The certificate is signed after the commit, but by Vault before it: that may fail.
    pub(crate) async fn admit(
        &self,
        ask: JoinRequest,
        address: IpAddr,
        beneath: ClusterBackends,
    ) -> JoinResponse {
        if ask.server.is_some() && beneath.on_etcd != self.links.on_etcd {
            return JoinResponse::No(other_store(self.links.on_etcd));
        }
        if ask.server.is_some() && beneath.by_vault != self.is_vaulted() {
            return JoinResponse::No(other_issuer(self.is_vaulted()));
        }
        let control = match self.leader() {
            Ok(control) => control,
            Err(answer) => return answer,
        };
        self.admitted(&control, ask, address, beneath.data_format)
            .await
            .unwrap_or_else(JoinResponse::No)
    }

    async fn admitted(
        &self,
        control: &Control,
        ask: JoinRequest,
        address: IpAddr,
        data_format: DataFormat,
    ) -> Result<JoinResponse, Rejection> {
        let key = requested(&ask.request).map_err(|why| refusal(&why))?;
        self.may_sign_with(control).await?;
        let (role, kind) = match ask.server {
            Some(_) => (Role::Server, MemberRole::Server),
            None => (Role::Worker, MemberRole::Worker),
        };
        let join = Join {
            token: ask.token,
            hash: JoinSecret::received(ask.secret).hash(),
            node: ask.node,
            role: kind,
            name: ask.name,
            key: key.0,
            address: address.to_canonical(),
            server: ask.server.as_ref().map(|s| s.address.clone()),
            data_format,
        };
        let signed = self
            .sign_first(control, &join, (&ask.request, role))
            .await?;
        control.propose(Command::Join(join), None).await?;
        let by_vault = signed.is_some();
        let mut given = match signed {
            Some(given) => given,
            None => self.sign(&ask.request, role, ask.node)?,
        };
        if let Some(server) = ask.server {
            let number = control.read(|s| s.server(ask.node).map(|s| s.number)).await;
            let number = number.ok_or_else(|| {
                Rejection::retryable(
                    Reason::Internal,
                    "the new server has not been assigned a server number yet",
                )
            })?;
            if by_vault {
                return Ok(JoinResponse::ByVault(Box::new(
                    self.as_vaulted(given, number)?,
                )));
            }
            given.server = Some(self.as_server(&server.request, ask.node, number)?);
        }
        Ok(JoinResponse::Given(Box::new(given)))
    }

    /// What a new server is given beside its certificate.
    fn as_server(&self, request: &[u8], node: NodeId, number: u64) -> Result<ForServer, Rejection> {
        let me = self.me();
        let authority = me.authority.as_ref().ok_or_else(no_issuer)?;
        let issuer = authority.sign_issuer(request, node, unix_now());
        let root_key = authority.root_key.as_ref().ok_or_else(no_issuer)?;
        Ok(ForServer {
            number,
            issuer: issuer.map_err(|why| refusal(&why))?,
            root: authority.root.clone(),
            root_key: root_key.key().to_pem(),
        })
    }

    /// A new certificate for a member, for the key that it joined with.
    #[doc(hidden)]
    pub async fn renew(&self, peer: &Peer, request: &[u8]) -> JoinResponse {
        let control = match self.leader() {
            Ok(control) => control,
            Err(answer) => return answer,
        };
        self.renewed(&control, peer, request)
            .await
            .map_or_else(JoinResponse::No, |given| {
                JoinResponse::Given(Box::new(given))
            })
    }

    async fn renewed(
        &self,
        control: &Control,
        peer: &Peer,
        request: &[u8],
    ) -> Result<JoinGrant, Rejection> {
        let id = peer.holder.id;
        let key = requested(request).map_err(|why| refusal(&why))?;
        self.may_sign_with(control).await?;
        let known = control.read(|s| s.member(id).map(|m| m.key)).await;
        control.confirm().await?;
        if known != Some(key.0) {
            return Err(Rejection::new(
                Reason::Forbidden,
                format!("node {id} is not registered with this key and must join again"),
            ));
        }
        let signed = self.sign_by_vault(request, peer.holder.role, id).await?;
        signed.map_or_else(|| self.sign(request, peer.holder.role, id), Ok)
    }

    fn sign(&self, request: &[u8], role: Role, id: NodeId) -> Result<JoinGrant, Rejection> {
        let me = self.me();
        let authority = me.authority.as_ref().ok_or_else(no_issuer)?;
        let issued = authority.sign(request, role, id, unix_now());
        let issued = issued.map_err(|why| refusal(&why))?;
        Ok(JoinGrant {
            cluster: self.cluster,
            chain: issued.chain,
            roots: me.roots.clone(),
            server: None,
        })
    }
}
