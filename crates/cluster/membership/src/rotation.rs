//! Root CA rotation on a server. Each step is persisted before it takes effect, so rotation resumes after a
//! crash.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use prism_background::node_conditions;
use prism_control::{Control, LeaderState};
use prism_pki::{Key, Pin, Role, Root, certificate_pins};
use prism_state::{ClusterCommand, Command, RotationRecord};
use prism_types::{ConditionKind, NodeId, Reason, Rejection, TimeMs};
use serde::{Deserialize, Serialize};

use crate::cluster_listener::{ClusterListener, unix_now};
use crate::{Authority, MemberError, Membership, alpn};

/// The error reported by a server that missed an entire CA rotation.
const MISSED_ROTATION: &str = "no other node trusts this server: the root CA was rotated while it was offline or after its directory was copied. Run `prismctl peer rm NAME` on another server, then rejoin with a new data directory, and keep the old one for its volumes. If this is the only server, run `prismctl backup` and restore into a new cluster";

/// Polling interval during a CA rotation.
pub(crate) const ROTATION_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of workers forced to reconnect per poll.
pub(crate) const RECONNECT_BATCH: usize = 50;
/// A worker that has been connected this long without a new certificate is forced to reconnect.
const RECONNECT_AFTER: Duration = Duration::from_secs(10);

/// A request for a root CA key. As when joining, only servers may receive it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RootKeyRequest {
    pub(crate) pin: [u8; 32],
}

/// A root certificate and its private key.
#[derive(Serialize, Deserialize)]
pub(crate) struct RootKeyResponse {
    pub(crate) certificate: Vec<u8>,
    pub(crate) key: String,
}

prism_types::opaque_debug!(RootKeyResponse);

/// This server's in-memory view of the CA rotation.
#[derive(Debug, Default)]
pub(crate) struct RotationWatch {
    /// The rotation record from the cluster state.
    pub(crate) record: Option<RotationRecord>,
    /// When this server learned of the current phase.
    since: Option<Instant>,
    /// Nodes that presented a certificate from the new root and are not yet recorded in the state.
    seen: BTreeSet<NodeId>,
    /// Whether a missed rotation has already been logged.
    missed_rotation: bool,
    /// Nodes to which Vault has issued a certificate from the new root.
    pub(crate) issued: BTreeSet<NodeId>,
    /// When this server last requested a certificate from Vault to catch up with a finished rotation.
    pub(crate) last_vault_request: Option<Instant>,
}

/// A server's progress through a CA rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotationStatus {
    /// The root that signed the server's issuing CA.
    pub root: Pin,
    /// The roots whose keys the server holds.
    pub keys: Vec<Pin>,
    /// Whether the issuing CA is also signed by the old root.
    pub cross_signed: bool,
    /// The roots that the server trusts.
    pub trusted: BTreeSet<Pin>,
}

/// A server's next action in a CA rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum RotationStep {
    Nothing,
    /// Fetch this root's key from another server.
    Fetch(Pin),
    /// Create an issuing CA signed by both roots.
    CrossSign,
    /// Discard the old root.
    DropOldRoot,
    /// The server was offline for the entire rotation.
    Missed,
}

#[doc(hidden)]
pub fn next_step(me: &RotationStatus, rotation: &RotationRecord) -> RotationStep {
    let (old, new) = (Pin(rotation.old.pin), Pin(rotation.new.pin));
    let has = |pin: &Pin| me.keys.contains(pin);
    match rotation.ended {
        None if !has(&new) => RotationStep::Fetch(new),
        None if !has(&old) => RotationStep::Fetch(old),
        None if me.root != new || !me.cross_signed || me.trusted != BTreeSet::from([old, new]) => {
            RotationStep::CrossSign
        }
        None => RotationStep::Nothing,
        Some(_) if me.root != new && has(&new) && has(&old) => RotationStep::CrossSign,
        Some(_) if me.root != new => RotationStep::Missed,
        Some(_) if me.cross_signed || has(&old) || me.trusted != BTreeSet::from([new]) => {
            RotationStep::DropOldRoot
        }
        Some(_) => RotationStep::Nothing,
    }
}

#[doc(hidden)]
pub fn rotation_status(me: &Membership) -> Option<RotationStatus> {
    let authority = me.authority.as_ref()?;
    let keys = authority.root_key.iter().chain(&authority.other_roots);
    Some(RotationStatus {
        root: certificate_pins(std::slice::from_ref(&authority.root))
            .ok()?
            .pop()?,
        keys: keys.map(Root::pin).collect(),
        cross_signed: authority.cross_cert.is_some(),
        trusted: certificate_pins(&me.roots).ok()?.into_iter().collect(),
    })
}

impl Membership {
    /// See [`ClusterListener::sealing_secrets`].
    pub fn sealing_secrets(&self) -> Vec<[u8; 32]> {
        let roots = self.authority.iter();
        let roots = roots.flat_map(|a| a.root_key.iter().chain(&a.other_roots));
        let shared = self.vault.iter().map(|own| own.secret);
        roots.map(Root::sealing_secret).chain(shared).collect()
    }

    /// Switches to a new issuing CA signed by both roots, and reissues this server's certificate.
    #[doc(hidden)]
    pub fn cross_sign(&mut self, rotation: &RotationRecord, now: i64) -> Result<(), MemberError> {
        let (old, new) = (Pin(rotation.old.pin), Pin(rotation.new.pin));
        let node = self.node;
        if let Some(authority) = &mut self.authority {
            authority.cross_sign((old, new), node, now)?;
        }
        self.roots = vec![
            rotation.new.certificate.clone(),
            rotation.old.certificate.clone(),
        ];
        self.renew_own(now).map(drop)
    }

    /// Removes the old root's key, certificate and cross-signature.
    #[doc(hidden)]
    pub fn drop_old_root(
        &mut self,
        rotation: &RotationRecord,
        now: i64,
    ) -> Result<(), MemberError> {
        if let Some(authority) = &mut self.authority {
            // Retain other keys: the root for the next rotation may already be here.
            let old = Pin(rotation.old.pin);
            authority.other_roots.retain(|root| root.pin() != old);
            authority.cross_cert = None;
        }
        self.roots = vec![rotation.new.certificate.clone()];
        self.renew_own(now).map(drop)
    }
}

impl ClusterListener {
    /// Advances the CA rotation, if any. Returns whether it is still in progress.
    pub(crate) async fn advance_rotation(
        &self,
        record: Option<RotationRecord>,
        (leader, dir): (Option<&Control>, &Path),
    ) -> bool {
        let Some(rotation) = record else {
            return false;
        };
        self.record_phase(&rotation);
        self.update_client_roots(&rotation);
        let key = || ConditionKind::RootCertificate.of("rotation");
        let mut problem = None;
        if self.uses_vault()
            && let Err(why) = self.advance_vault_rotation(&rotation, dir).await
        {
            problem = Some(key().warning(&why));
        }
        // Take a few steps at most. The next poll continues.
        for _ in 0..4 {
            let next = rotation_status(&self.me())
                .map_or(RotationStep::Nothing, |me| next_step(&me, &rotation));
            let done = match next {
                RotationStep::Nothing => break,
                RotationStep::Missed => {
                    self.report_missed_rotation();
                    problem = Some(key().critical(MISSED_ROTATION));
                    break;
                }
                RotationStep::Fetch(pin) => self.fetch_root(pin, dir).await,
                RotationStep::CrossSign => {
                    self.update_identity(dir, |me| me.cross_sign(&rotation, unix_now()))
                }
                RotationStep::DropOldRoot => {
                    self.update_identity(dir, |me| me.drop_old_root(&rotation, unix_now()))
                }
            };
            match done {
                Ok(()) => tracing::info!(step = ?next, "root CA rotation step completed"),
                Err(why) => {
                    node_conditions().raise(key().warning(&why));
                    return true;
                }
            }
        }
        match problem {
            Some(condition) => node_conditions().raise(condition),
            None => node_conditions().clear(&key()),
        }
        self.force_reconnects(&rotation);
        if rotation.ended.is_none() {
            self.report_progress(&rotation, leader).await;
        }
        rotation.ended.is_none()
    }

    /// Secrets derived from this server's root keys, for encrypting data that others can read. The
    /// signing root's secret comes first.
    pub fn sealing_secrets(&self) -> Vec<[u8; 32]> {
        self.me().sealing_secrets()
    }

    pub(crate) fn watch(&self) -> parking_lot::MutexGuard<'_, RotationWatch> {
        self.rotation.lock()
    }

    fn record_phase(&self, rotation: &RotationRecord) {
        let mut watch = self.watch();
        let step = |r: &RotationRecord| (r.new.pin, r.ended.is_some());
        if watch.record.as_ref().map(step) != Some(step(rotation)) {
            watch.since = Some(Instant::now());
            watch.seen.clear();
            watch.issued.clear();
            watch.missed_rotation = false;
        }
        watch.record = Some(rotation.clone());
    }

    fn report_missed_rotation(&self) {
        let first = !std::mem::replace(&mut self.watch().missed_rotation, true);
        if first {
            tracing::error!("{MISSED_ROTATION}");
        }
    }

    /// Modifies this server's identity, persisting it before presenting it to peers.
    fn update_identity(
        &self,
        dir: &Path,
        change: impl FnOnce(&mut Membership) -> Result<(), MemberError>,
    ) -> Result<(), MemberError> {
        let mut me = self.me();
        // Test that saving works first. On a full disk, the rotation must wait rather than appear to have advanced.
        me.save(dir)?;
        change(&mut me)?;
        me.save(dir)?;
        self.trust.set_roots(&me.roots)?;
        self.reload_tls(&me)
    }

    /// Fetches a root key from another server.
    async fn fetch_root(&self, pin: Pin, dir: &Path) -> Result<(), MemberError> {
        let mut last_error = None;
        for server in self.other_servers() {
            match self.request_root_key(&server, pin).await {
                Ok(Some(root)) => {
                    return self.update_identity(dir, |me| {
                        if let Some(authority) = &mut me.authority {
                            authority.other_roots.push(root);
                        }
                        Ok(())
                    });
                }
                Ok(None) => {}
                Err(why) => last_error = Some(why),
            }
        }
        let not_found = || {
            let why = format!(
                "no reachable server has the key for root CA {pin}; start the other servers, or restart the rotation with prismctl ca rotate --again"
            );
            MemberError::Rejected(Rejection::retryable(Reason::Lost, why))
        };
        Err(last_error.unwrap_or_else(not_found))
    }

    async fn request_root_key(&self, server: &str, pin: Pin) -> Result<Option<Root>, MemberError> {
        let mut dialled = self.dial(server, alpn::ROOT).await?;
        let (address, request) = (dialled.address, RootKeyRequest { pin: pin.0 });
        let response: Option<RootKeyResponse> =
            crate::dial::call(address, &mut dialled.stream, &request).await?;
        let Some(response) = response else {
            return Ok(None);
        };
        let root = Root::load(
            self.cluster,
            Key::from_pem(&response.key)?,
            response.certificate,
        )?;
        Ok((root.pin() == pin).then_some(root))
    }

    /// Handles another server's request for a root key.
    pub(crate) fn root_key_response(&self, request: &RootKeyRequest) -> Option<RootKeyResponse> {
        let me = self.me();
        let authority = me.authority.as_ref()?;
        let root = authority.root_of(Pin(request.pin))?;
        Some(RootKeyResponse {
            certificate: root.certificate().to_vec(),
            key: root.key().to_pem(),
        })
    }

    /// Records the node if its certificate chains to the new root.
    pub(crate) fn observe_certificate(
        &self,
        id: NodeId,
        chain: &[rustls::pki_types::CertificateDer<'_>],
    ) {
        let new = {
            let watch = self.watch();
            let Some(r) = watch.record.as_ref().filter(|r| r.ended.is_none()) else {
                return;
            };
            if r.moved.contains(&id) || watch.seen.contains(&id) {
                return;
            }
            r.new.certificate.clone()
        };
        if self.trust.chains_to(&new, chain, unix_now()) {
            self.watch().seen.insert(id);
        }
    }

    /// Reports which nodes have moved to the new root, and finishes the rotation once all have.
    async fn report_progress(&self, rotation: &RotationRecord, leader: Option<&Control>) {
        let me = self.me().node;
        let moved = match self.uses_vault() {
            true => self.chains_to_new_root(rotation),
            false => rotation_status(&self.me())
                .is_some_and(|s| next_step(&s, rotation) == RotationStep::Nothing),
        };
        let Some(control) = leader else {
            if moved
                && !rotation.moved.contains(&me)
                && let LeaderState::Remote(leader) = self.deps.leader_watch.current()
                && let Err(why) = self.announce_to(&leader, None).await
            {
                tracing::debug!(%why, "cannot notify the leader that this server has a certificate from the new root CA");
            }
            return;
        };
        let mut members = self.watch().seen.clone();
        if moved && !rotation.moved.contains(&me) {
            members.insert(me);
        }
        if !members.is_empty() {
            let command = Command::Cluster(ClusterCommand::RecordRotatedMembers {
                pin: rotation.new.pin,
                members: members.iter().copied().collect(),
            });
            match control.propose(command, None).await {
                Ok(_) => self.watch().seen.retain(|id| !members.contains(id)),
                Err(why) => {
                    return tracing::warn!(%why, "cannot record which nodes have certificates from the new root CA; will retry");
                }
            }
        }
        let (now, uses_vault) = (control.now(), self.uses_vault());
        let due = |s: &prism_state::State| match uses_vault {
            // No deadline applies: nodes cannot move until Vault signs with the new root, however long that takes.
            true => s.active_rotation().is_some() && s.unrenewed_member_names().is_empty(),
            false => s.rotation_is_due(now),
        };
        if control.read(due).await {
            let ended = control.propose(
                Command::Cluster(ClusterCommand::EndRotation { force: false }),
                None,
            );
            if let Err(why) = ended.await {
                tracing::warn!(%why, "cannot finish the root CA rotation; will retry");
            }
        }
    }

    /// Forces peers that connected with outdated certificates to reconnect. Workers go in batches,
    /// to avoid a thundering herd.
    fn force_reconnects(&self, rotation: &RotationRecord) {
        let (since, seen, issued) = {
            let watch = self.watch();
            (watch.since, watch.seen.clone(), watch.issued.clone())
        };
        let uses_vault = self.uses_vault();
        let Some(since) = since else { return };
        let finished = rotation.ended.is_some();
        let recalled = self.connections.close_matching(RECONNECT_BATCH, |open| {
            let (id, connected_at) = (open.peer.subject.id, open.connected_at);
            let worker = open.peer.subject.role == Role::Worker;
            let moved = rotation.moved.contains(&id) || seen.contains(&id);
            let before = connected_at < since;
            match (finished, worker) {
                (true, _) => before,
                // Further reconnects are useless until Vault signs with the new root.
                (false, true) if uses_vault && !issued.contains(&id) => !moved && before,
                (false, true) => !moved && (before || connected_at.elapsed() > RECONNECT_AFTER),
                (false, false) => false,
            }
        });
        if recalled > 0 {
            tracing::info!(
                recalled,
                "closing connections so that nodes reconnect with certificates from the new root CA"
            );
        }
    }

    /// Updates the roots trusted for API clients. Retired roots stay trusted until their client
    /// certificates expire. This is safe because a certificate only identifies a client:
    /// permissions are bound to its key in the state.
    fn update_client_roots(&self, rotation: &RotationRecord) {
        let now = TimeMs(u64::try_from(unix_now()).unwrap_or_default() * 1000);
        let outgoing = rotation
            .ended
            .is_none()
            .then_some(&rotation.old.certificate);
        let mut roots = self.me().roots.clone();
        for root in rotation.retired(now).map(|(root, _)| root).chain(outgoing) {
            if !roots.contains(root) {
                roots.push(root.clone());
            }
        }
        if let Err(why) = self.client_trust.set_roots(&roots) {
            tracing::error!(%why, "cannot update the API's trusted root CAs; keeping the previous ones");
        }
    }

    /// Creates the next root CA, persists its key and returns its certificate (DER).
    ///
    /// # Errors
    /// Fails if the root cannot be created or saved.
    pub fn create_next_root(&self, dir: &Path) -> Result<Vec<u8>, MemberError> {
        let root = Root::generate(self.cluster, prism_pki::Lifetime::decade(unix_now()))?;
        let certificate = root.certificate().to_vec();
        let record = self.watch().record.clone();
        let in_progress = record.is_some_and(|r| r.ended.is_none());
        let mut me = self.me();
        // Fail before changing anything if the disk is full.
        me.save(dir)?;
        let authority = me
            .authority
            .as_mut()
            .ok_or_else(crate::admission::no_issuer)?;
        if !in_progress {
            // Drop keys left over from an abandoned attempt.
            authority.other_roots.clear();
        }
        authority.other_roots.push(root);
        me.save(dir)?;
        Ok(certificate)
    }

    /// Checks that this server may issue certificates, using the leader's latest rotation record.
    pub(crate) async fn check_leader_can_sign(&self, control: &Control) -> Result<(), Rejection> {
        if let Some(rotation) = control.read(|s| s.rotation().cloned()).await {
            self.record_phase(&rotation);
        }
        self.check_can_sign()
    }

    /// Checks that this server may issue certificates. It may not while it lags behind a CA rotation.
    pub(crate) fn check_can_sign(&self) -> Result<(), Rejection> {
        let record = self.watch().record.clone();
        let behind = record.is_some_and(|rotation| {
            let status = rotation_status(&self.me());
            let next = status.map_or(RotationStep::Nothing, |me| next_step(&me, &rotation));
            !matches!(next, RotationStep::Nothing | RotationStep::DropOldRoot)
        });
        if behind && self.watch().missed_rotation {
            return Err(Rejection::new(
                Reason::WrongState,
                format!("{MISSED_ROTATION}; nothing was changed"),
            ));
        }
        if behind {
            let why = "the root CA is being rotated, and this server does not have the new one yet; nothing was changed; try again";
            return Err(Rejection::retryable(Reason::Lost, why));
        }
        Ok(())
    }
}

impl Authority {
    /// Finds a root whose key this server holds.
    fn root_of(&self, pin: Pin) -> Option<&Root> {
        let roots = self.root_key.iter().chain(&self.other_roots);
        roots.into_iter().find(|root| root.pin() == pin)
    }

    /// Creates an issuing CA signed by both the new and the old root.
    fn cross_sign(
        &mut self,
        (old, new): (Pin, Pin),
        server: NodeId,
        now: i64,
    ) -> Result<(), MemberError> {
        let missing = || {
            let why = "this server is missing a root CA key";
            MemberError::Rejected(Rejection::retryable(Reason::Lost, why))
        };
        let life = prism_pki::Lifetime::year(now);
        let key = Key::generate()?;
        let request = key.request()?;
        let sign = |pin| {
            let root = self.root_of(pin).ok_or_else(missing)?;
            Ok::<_, MemberError>(root.sign_issuer(&request, server, life)?)
        };
        let (certificate, cross_cert) = (sign(new)?, sign(old)?);
        let mut roots: Vec<Root> = self.root_key.take().into_iter().collect();
        roots.append(&mut self.other_roots);
        roots.retain(|root| root.pin() == new || root.pin() == old);
        let at = roots.iter().position(|root| root.pin() == new);
        let root = roots.remove(at.ok_or_else(missing)?);
        // Drop duplicates.
        roots.retain(|root| root.pin() == old);
        roots.truncate(1);
        self.issuer = prism_pki::Issuer::new(root.cluster(), key, certificate)?;
        self.root = root.certificate().to_vec();
        self.root_key = Some(root);
        self.other_roots = roots;
        self.cross_cert = Some(cross_cert);
        Ok(())
    }
}
