//! Root CA rotation on a server. Each step is persisted before it takes effect, so rotation resumes after a
//! crash.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use prism_control::{Control, LeaderState};
use prism_pki::{Key, Pin, Role, Root, pins_in};
use prism_state::{Command, RotationRecord};
use prism_types::{NodeId, Reason, Rejection, TimeMs};
use serde::{Deserialize, Serialize};

use crate::cluster_listener::{ClusterListener, unix_now};
use crate::{Authority, MemberError, Membership, alpn};

/// What a server says that has missed a whole change of the root.
const LEFT_BEHIND: &str = "no other node trusts this server: the root CA was rotated while it was offline or after its directory was copied. Run `prismctl peer rm NAME` on another server, then rejoin with an empty data directory. If this is the only server, run `prismctl backup` and restore into a new cluster";

/// How often it is looked at while the root is being changed.
pub(crate) const PACE: Duration = Duration::from_millis(500);
/// Most workers that are asked to come again at each look.
pub(crate) const RECALLED: usize = 50;
/// A worker that has not come along by then is asked to come again.
const PATIENT: Duration = Duration::from_secs(10);

/// What a server asks another for: the key of a root. Servers, and nobody else, are given it, as when they join.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AskRoot {
    pub(crate) pin: [u8; 32],
}

/// A root with its key.
#[derive(Serialize, Deserialize)]
pub(crate) struct GivenRoot {
    pub(crate) certificate: Vec<u8>,
    pub(crate) key: String,
}

impl std::fmt::Debug for GivenRoot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GivenRoot(..)")
    }
}

/// What is seen of the change of the root.
#[derive(Debug, Default)]
pub(crate) struct RotationWatch {
    /// As the cluster says.
    pub(crate) record: Option<RotationRecord>,
    /// Since when its last step is known here.
    since: Option<Instant>,
    /// Who has shown a certificate of the new root, and is not noted yet.
    seen: BTreeSet<NodeId>,
    /// Said once.
    left_behind: bool,
    /// Who was given a certificate of the new root that Vault signed.
    pub(crate) given: BTreeSet<NodeId>,
    /// When Vault was asked last for what the end of the change needs.
    pub(crate) asked: Option<Instant>,
}

/// How a server stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotationStatus {
    /// The root above its issuer.
    pub root: Pin,
    /// Roots whose keys it has.
    pub keys: Vec<Pin>,
    /// Whether its issuer has a certificate of the old root too.
    pub both: bool,
    /// Roots that it trusts.
    pub trusted: BTreeSet<Pin>,
}

/// What is to be done next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum RotationStep {
    Nothing,
    /// Another server has the key of this root.
    Fetch(Pin),
    /// A new issuer, with a certificate of either root.
    TakeOver,
    /// The old root goes.
    Forget,
    /// It was away for the whole of it.
    LeftBehind,
}

#[doc(hidden)]
pub fn todo(me: &RotationStatus, rotation: &RotationRecord) -> RotationStep {
    let (old, new) = (Pin(rotation.old.pin), Pin(rotation.new.pin));
    let has = |pin: &Pin| me.keys.contains(pin);
    match rotation.ended {
        None if !has(&new) => RotationStep::Fetch(new),
        None if !has(&old) => RotationStep::Fetch(old),
        None if me.root != new || !me.both || me.trusted != BTreeSet::from([old, new]) => {
            RotationStep::TakeOver
        }
        None => RotationStep::Nothing,
        Some(_) if me.root != new && has(&new) && has(&old) => RotationStep::TakeOver,
        Some(_) if me.root != new => RotationStep::LeftBehind,
        Some(_) if me.both || has(&old) || me.trusted != BTreeSet::from([new]) => {
            RotationStep::Forget
        }
        Some(_) => RotationStep::Nothing,
    }
}

#[doc(hidden)]
pub fn standing(me: &Membership) -> Option<RotationStatus> {
    let authority = me.authority.as_ref()?;
    let keys = authority.root_key.iter().chain(&authority.others);
    Some(RotationStatus {
        root: pins_in(std::slice::from_ref(&authority.root)).ok()?.pop()?,
        keys: keys.map(Root::pin).collect(),
        both: authority.also.is_some(),
        trusted: pins_in(&me.roots).ok()?.into_iter().collect(),
    })
}

impl Membership {
    /// See [`ClusterListener::sealing_secrets`].
    pub fn sealing_secrets(&self) -> Vec<[u8; 32]> {
        let all = self.authority.iter();
        let all = all.flat_map(|a| a.root_key.iter().chain(&a.others));
        let common = self.vault.iter().map(|own| own.secret);
        all.map(Root::sealing_secret).chain(common).collect()
    }

    /// A new issuer with certificates of both roots, and a certificate of its own beneath it.
    #[doc(hidden)]
    pub fn take_over(&mut self, rotation: &RotationRecord, now: i64) -> Result<(), MemberError> {
        let (old, new) = (Pin(rotation.old.pin), Pin(rotation.new.pin));
        let node = self.node;
        if let Some(authority) = &mut self.authority {
            authority.take_over((old, new), node, now)?;
        }
        self.roots = vec![
            rotation.new.certificate.clone(),
            rotation.old.certificate.clone(),
        ];
        self.renew_own(now).map(drop)
    }

    /// Nothing of the old root is left.
    #[doc(hidden)]
    pub fn forget(&mut self, rotation: &RotationRecord, now: i64) -> Result<(), MemberError> {
        if let Some(authority) = &mut self.authority {
            // The key of the root that comes next may be here already.
            let old = Pin(rotation.old.pin);
            authority.others.retain(|root| root.pin() != old);
            authority.also = None;
        }
        self.roots = vec![rotation.new.certificate.clone()];
        self.renew_own(now).map(drop)
    }
}

impl ClusterListener {
    /// Goes on with the change of the root, if there is one. Says whether it is under way.
    pub(crate) async fn follow_rotation(
        &self,
        record: Option<RotationRecord>,
        (leader, dir): (Option<&Control>, &Path),
    ) -> bool {
        let Some(rotation) = record else {
            return false;
        };
        self.note_step(&rotation);
        self.trust_clients(&rotation);
        if self.is_vaulted()
            && let Err(why) = self.step_by_vault(&rotation, dir).await
        {
            tracing::warn!(%why, "root CA rotation step failed; will retry");
        }
        // A few steps at most, then it is looked at again.
        for _ in 0..4 {
            let next =
                standing(&self.me()).map_or(RotationStep::Nothing, |me| todo(&me, &rotation));
            let done = match next {
                RotationStep::Nothing => break,
                RotationStep::LeftBehind => {
                    self.left_behind();
                    break;
                }
                RotationStep::Fetch(pin) => self.fetch_root(pin, dir).await,
                RotationStep::TakeOver => {
                    self.changed(dir, |me| me.take_over(&rotation, unix_now()))
                }
                RotationStep::Forget => self.changed(dir, |me| me.forget(&rotation, unix_now())),
            };
            match done {
                Ok(()) => tracing::info!(step = ?next, "root CA rotation step completed"),
                Err(why) => {
                    tracing::warn!(%why, step = ?next, "root CA rotation step failed; will retry");
                    return true;
                }
            }
        }
        self.recall(&rotation);
        if rotation.ended.is_none() {
            self.report(&rotation, leader).await;
        }
        rotation.ended.is_none()
    }

    /// What follows from the keys of the roots that this server has, for what is kept where others read too: that of the root that it
    /// signs beneath is the first.
    pub fn sealing_secrets(&self) -> Vec<[u8; 32]> {
        self.me().sealing_secrets()
    }

    pub(crate) fn watch(&self) -> std::sync::MutexGuard<'_, RotationWatch> {
        self.rotation.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note_step(&self, rotation: &RotationRecord) {
        let mut watch = self.watch();
        let step = |r: &RotationRecord| (r.new.pin, r.ended.is_some());
        if watch.record.as_ref().map(step) != Some(step(rotation)) {
            watch.since = Some(Instant::now());
            watch.seen.clear();
            watch.given.clear();
            watch.left_behind = false;
        }
        watch.record = Some(rotation.clone());
    }

    fn left_behind(&self) {
        let first = !std::mem::replace(&mut self.watch().left_behind, true);
        if first {
            tracing::error!("{LEFT_BEHIND}");
        }
    }

    /// Changes who this server is: kept first, then shown.
    fn changed(
        &self,
        dir: &Path,
        change: impl FnOnce(&mut Membership) -> Result<(), MemberError>,
    ) -> Result<(), MemberError> {
        let mut me = self.me();
        // A step that could not be kept must not look taken: on a full disk it waits, and the change with it.
        me.save(dir)?;
        change(&mut me)?;
        me.save(dir)?;
        self.trust.set_roots(&me.roots)?;
        self.show(&me)
    }

    /// Gets the key of a root from another server.
    async fn fetch_root(&self, pin: Pin, dir: &Path) -> Result<(), MemberError> {
        let mut last = None;
        for server in self.other_servers() {
            match self.ask_root(&server, pin).await {
                Ok(Some(root)) => {
                    return self.changed(dir, |me| {
                        if let Some(authority) = &mut me.authority {
                            authority.others.push(root);
                        }
                        Ok(())
                    });
                }
                Ok(None) => {}
                Err(why) => last = Some(why),
            }
        }
        let none = || {
            let why = format!(
                "no reachable server has the key for root CA {pin}; start the other servers, or restart the rotation with prismctl ca rotate --again"
            );
            MemberError::Refused(Rejection::retryable(Reason::Lost, why))
        };
        Err(last.unwrap_or_else(none))
    }

    async fn ask_root(&self, server: &str, pin: Pin) -> Result<Option<Root>, MemberError> {
        let mut dialled = self.dial(server, alpn::ROOT).await?;
        let (address, question) = (dialled.address, AskRoot { pin: pin.0 });
        let given: Option<GivenRoot> =
            crate::dial::ask(address, &mut dialled.stream, &question).await?;
        let Some(given) = given else {
            return Ok(None);
        };
        let root = Root::load(self.cluster, Key::from_pem(&given.key)?, given.certificate)?;
        Ok((root.pin() == pin).then_some(root))
    }

    /// For another server that asks.
    pub(crate) fn give_root(&self, asked: &AskRoot) -> Option<GivenRoot> {
        let me = self.me();
        let authority = me.authority.as_ref()?;
        let root = authority.root_of(Pin(asked.pin))?;
        Some(GivenRoot {
            certificate: root.certificate().to_vec(),
            key: root.key().to_pem(),
        })
    }

    /// Notes who shows a certificate of the new root.
    pub(crate) fn saw(&self, id: NodeId, chain: &[rustls::pki_types::CertificateDer<'_>]) {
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
        if self.trust.is_beneath(&new, chain, unix_now()) {
            self.watch().seen.insert(id);
        }
    }

    /// Tells the cluster who has come along, and ends the change when all have.
    async fn report(&self, rotation: &RotationRecord, leader: Option<&Control>) {
        let me = self.me().node;
        let moved = match self.is_vaulted() {
            true => self.is_beneath_new(rotation),
            false => {
                standing(&self.me()).is_some_and(|s| todo(&s, rotation) == RotationStep::Nothing)
            }
        };
        let Some(control) = leader else {
            if moved
                && !rotation.moved.contains(&me)
                && let LeaderState::There(leader) = self.links.seats.now()
                && let Err(why) = self.introduce(&leader, None).await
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
            let command = Command::Moved {
                pin: rotation.new.pin,
                members: members.iter().copied().collect(),
            };
            match control.propose(command, None).await {
                Ok(_) => self.watch().seen.retain(|id| !members.contains(id)),
                Err(why) => {
                    return tracing::warn!(%why, "cannot record which nodes have certificates from the new root CA; will retry");
                }
            }
        }
        let (now, vaulted) = (control.now(), self.is_vaulted());
        let due = |s: &prism_state::State| match vaulted {
            // Until Vault signs with the new root nobody has a certificate of it, however long that is.
            true => s.rotating().is_some() && s.names_waiting().is_empty(),
            false => s.rotation_is_due(now),
        };
        if control.read(due).await {
            let ended = control.propose(Command::EndRotation { force: false }, None);
            if let Err(why) = ended.await {
                tracing::warn!(%why, "cannot finish the root CA rotation; will retry");
            }
        }
    }

    /// Has those come again who are connected with what was good before: workers a few at a time, so that not all come at once.
    fn recall(&self, rotation: &RotationRecord) {
        let (since, seen, given) = {
            let watch = self.watch();
            (watch.since, watch.seen.clone(), watch.given.clone())
        };
        let vaulted = self.is_vaulted();
        let Some(since) = since else { return };
        let over = rotation.ended.is_some();
        let recalled = self.connections.recall(RECALLED, |peer, entered| {
            let id = peer.holder.id;
            let worker = peer.holder.role == Role::Worker;
            let moved = rotation.moved.contains(&id) || seen.contains(&id);
            let before = entered < since;
            match (over, worker) {
                (true, _) => before,
                // It has a certificate of the new root when Vault signs with that, and no sooner.
                (false, true) if vaulted && !given.contains(&id) => !moved && before,
                (false, true) => !moved && (before || entered.elapsed() > PATIENT),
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

    /// A certificate of a client says only who asks; what it may is bound to its key in the state. So those of earlier roots stay good
    /// for as long as any of them lives.
    fn trust_clients(&self, rotation: &RotationRecord) {
        let now = TimeMs(u64::try_from(unix_now()).unwrap_or_default() * 1000);
        let going = Some(&rotation.old.certificate).filter(|_| rotation.ended.is_none());
        let mut roots = self.me().roots.clone();
        for root in rotation.retired(now).map(|(root, _)| root).chain(going) {
            if !roots.contains(root) {
                roots.push(root.clone());
            }
        }
        if let Err(why) = self.client_trust.set_roots(&roots) {
            tracing::error!(%why, "cannot update the API's trusted root CAs; keeping the previous ones");
        }
    }

    /// Makes a root that is to take the place of the one there is, and keeps its key. Its certificate, DER.
    ///
    /// # Errors
    /// When it cannot be made or kept.
    pub fn next_root(&self, dir: &Path) -> Result<Vec<u8>, MemberError> {
        let root = Root::found(self.cluster, prism_pki::Lifetime::decade(unix_now()))?;
        let certificate = root.certificate().to_vec();
        let record = self.watch().record.clone();
        let under_way = record.is_some_and(|r| r.ended.is_none());
        let mut me = self.me();
        // On a full disk nothing is begun.
        me.save(dir)?;
        let authority = me
            .authority
            .as_mut()
            .ok_or_else(crate::admission::no_issuer)?;
        if !under_way {
            // Of an attempt that did not come to anything.
            authority.others.clear();
        }
        authority.others.push(root);
        me.save(dir)?;
        Ok(certificate)
    }

    /// Whether this server may sign for members, as the leader knows how far a change of the root is.
    pub(crate) async fn may_sign_with(&self, control: &Control) -> Result<(), Rejection> {
        if let Some(rotation) = control.read(|s| s.rotation().cloned()).await {
            self.note_step(&rotation);
        }
        self.may_sign()
    }

    /// Whether this server may sign for members now: not while a change of the root has begun that it has not come along with.
    pub(crate) fn may_sign(&self) -> Result<(), Rejection> {
        let record = self.watch().record.clone();
        let behind = record.is_some_and(|rotation| {
            let standing = standing(&self.me());
            let next = standing.map_or(RotationStep::Nothing, |me| todo(&me, &rotation));
            !matches!(next, RotationStep::Nothing | RotationStep::Forget)
        });
        if behind && self.watch().left_behind {
            return Err(Rejection::new(
                Reason::WrongState,
                format!("{LEFT_BEHIND}; nothing was changed"),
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
    /// A root whose key is kept here.
    fn root_of(&self, pin: Pin) -> Option<&Root> {
        let all = self.root_key.iter().chain(&self.others);
        all.into_iter().find(|root| root.pin() == pin)
    }

    /// A new issuer with certificates of the new root and of the old one.
    fn take_over(
        &mut self,
        (old, new): (Pin, Pin),
        server: NodeId,
        now: i64,
    ) -> Result<(), MemberError> {
        let missing = || {
            let why = "this server is missing a root CA key";
            MemberError::Refused(Rejection::retryable(Reason::Lost, why))
        };
        let life = prism_pki::Lifetime::year(now);
        let key = Key::generate()?;
        let request = key.request()?;
        let sign = |pin| {
            let root = self.root_of(pin).ok_or_else(missing)?;
            Ok::<_, MemberError>(root.sign_issuer(&request, server, life)?)
        };
        let (certificate, also) = (sign(new)?, sign(old)?);
        let mut all: Vec<Root> = self.root_key.take().into_iter().collect();
        all.append(&mut self.others);
        all.retain(|root| root.pin() == new || root.pin() == old);
        let at = all.iter().position(|root| root.pin() == new);
        let root = all.remove(at.ok_or_else(missing)?);
        // Whoever has it twice forgets one.
        all.retain(|root| root.pin() == old);
        all.truncate(1);
        self.issuer = prism_pki::Issuer::new(root.cluster(), key, certificate)?;
        self.root = root.certificate().to_vec();
        self.root_key = Some(root);
        self.others = all;
        self.also = Some(also);
        Ok(())
    }
}
