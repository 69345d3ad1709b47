//! The registered members and their addresses.

use std::collections::{HashMap, HashSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use prism_types::service_net::CLIENT_ADDRESSES;
use serde::{Deserialize, Serialize};

use crate::MemberRegistration;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberRegistry {
    by_ticket: HashMap<String, RegisteredMember>,
    /// The ticket that owns each address.
    owners: HashMap<Ipv4Addr, String>,
    /// Addresses without an owner, whose links may still exist.
    pub released: HashSet<Ipv4Addr>,
    next_client: u16,
}

#[derive(Clone, Serialize, Deserialize)]
struct RegisteredMember {
    registration: Arc<MemberRegistration>,
    addresses: HashSet<Ipv4Addr>,
}

impl MemberRegistry {
    /// Adds a member, or replaces it and keeps its client addresses.
    pub(crate) fn insert(&mut self, ticket: &str, registration: MemberRegistration) {
        let address = registration.address;
        if self.get(ticket).is_some_and(|old| old.address != address) {
            self.remove(ticket);
        }
        let addresses = self
            .by_ticket
            .remove(ticket)
            .map(|old| old.addresses)
            .unwrap_or_default();
        self.by_ticket.insert(
            ticket.to_owned(),
            RegisteredMember {
                registration: Arc::new(registration),
                addresses,
            },
        );
        if let Some(address) = address {
            self.assign(ticket, address);
        }
    }

    pub(crate) fn remove(&mut self, ticket: &str) -> Option<Arc<MemberRegistration>> {
        let member = self.by_ticket.remove(ticket)?;
        member
            .addresses
            .into_iter()
            .for_each(|address| self.release(address));
        Some(member.registration)
    }

    pub(crate) fn get(&self, ticket: &str) -> Option<Arc<MemberRegistration>> {
        Some(self.by_ticket.get(ticket)?.registration.clone())
    }

    pub(crate) fn at(&self, address: Ipv4Addr) -> Option<Arc<MemberRegistration>> {
        self.get(self.owners.get(&address)?)
    }

    pub(crate) fn owns(&self, ticket: &str, address: Ipv4Addr) -> bool {
        self.owners
            .get(&address)
            .is_some_and(|owner| owner == ticket)
    }

    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = &MemberRegistration> {
        self.by_ticket.values().map(|member| &*member.registration)
    }

    pub(crate) fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.owners
            .keys()
            .copied()
            .filter(|address| CLIENT_ADDRESSES.contains(address))
            .collect()
    }

    /// The next free client address. Going round the range delays reuse.
    pub(crate) fn next_client_address(&mut self) -> Option<Ipv4Addr> {
        (0..=u16::MAX).find_map(|_| {
            self.next_client = self.next_client.wrapping_add(1);
            let address = Ipv4Addr::from_bits(
                CLIENT_ADDRESSES.start().to_bits() + u32::from(self.next_client),
            );
            (!self.owners.contains_key(&address)).then_some(address)
        })
    }

    /// Gives an address to a member, taking it from any other.
    pub(crate) fn assign(&mut self, ticket: &str, address: Ipv4Addr) {
        self.release(address);
        if let Some(member) = self.by_ticket.get_mut(ticket) {
            member.addresses.insert(address);
            self.owners.insert(address, ticket.to_owned());
            self.released.remove(&address);
        }
    }

    pub(crate) fn release(&mut self, address: Ipv4Addr) {
        if let Some(member) = self
            .owners
            .remove(&address)
            .and_then(|ticket| self.by_ticket.get_mut(&ticket))
        {
            member.addresses.remove(&address);
        }
        self.released.insert(address);
    }
}
