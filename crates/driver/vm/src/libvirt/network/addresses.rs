//! Finds a guest's addresses and connects to them.
//!
//! A guest can claim any address. Connections therefore only go to addresses that the host maps to
//! the guest's MAC address, and only through the guest's bridge.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::Duration;

use prism_driver::{DriverError, DriverResult};
use prism_jail::failed_to;
use prism_types::InstanceId;
use socket2::{Domain, Socket, Type};

use super::NetworkLink;
use crate::agent::GuestAgent;
use crate::libvirt::LibvirtBackend;
use crate::libvirt::rpc::AddressSource;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_PER_INTERFACE: usize = 4;
const DISCARD_PORT: u16 = 9;

impl LibvirtBackend {
    /// Each interface's leases, or else its neighbour entries.
    pub(in crate::libvirt) fn find_addresses(
        &self,
        id: InstanceId,
    ) -> DriverResult<Vec<(NetworkLink, IpAddr)>> {
        let (domain, mut found) = (self.host.active_domain(id)?, Vec::new());
        for link in self.host.links(id)? {
            for source in [AddressSource::Leases, AddressSource::Neighbours] {
                let mut known = self.host.client.addresses(&domain, source)?;
                known.retain(|(mac, _)| *mac == link.mac.to_string());
                known.sort();
                known.dedup();
                found.extend(
                    known
                        .iter()
                        .take(MAX_PER_INTERFACE)
                        .map(|(_, address)| (link.clone(), *address)),
                );
                if !known.is_empty() {
                    break;
                }
            }
        }
        Ok(found)
    }

    pub(in crate::libvirt) fn connect_to_guest(
        &self,
        id: InstanceId,
        port: u16,
    ) -> DriverResult<OwnedFd> {
        let addresses = self.find_addresses(id)?;
        if addresses.is_empty() {
            self.solicit_neighbours(id)?;
        }
        let mut problem = "the VM has no known address that this node can reach".to_owned();
        for (link, address) in addresses {
            let Some(bridge) = &link.bridge else { continue };
            let (target, failed) = (
                SocketAddr::from((address, port)),
                failed_to("open a socket on the VM's network"),
            );
            let socket = bridge_socket(bridge, target, Type::STREAM).map_err(failed)?;
            match socket.connect_timeout(&target.into(), CONNECT_TIMEOUT) {
                Ok(()) => {
                    return socket
                        .set_nonblocking(true)
                        .map(|()| socket.into())
                        .map_err(failed);
                }
                Err(e) => problem = format!("cannot connect to {target}: {e}"),
            }
        }
        Err(DriverError::NotFound(problem))
    }

    /// Has the kernel resolve the addresses that the agent reports, for the next connection. A guest
    /// with an external DHCP server may never have sent a packet to the host.
    fn solicit_neighbours(&self, id: InstanceId) -> DriverResult<()> {
        let Some(agent) = GuestAgent::find(self, id) else {
            return Ok(());
        };
        for link in self.host.links(id)? {
            let Some(bridge) = &link.bridge else { continue };
            for address in agent
                .addresses(&[link.mac])
                .into_iter()
                .flatten()
                .take(MAX_PER_INTERFACE)
            {
                let _may_be_unreachable =
                    send_datagram(bridge, (address, DISCARD_PORT).into(), &[]);
            }
        }
        Ok(())
    }
}

fn bridge_socket(bridge: &str, target: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(target), kind, None)?;
    socket.bind_device(Some(bridge.as_bytes()))?;
    Ok(socket)
}

pub(super) fn send_datagram(bridge: &str, target: SocketAddr, data: &[u8]) -> io::Result<()> {
    bridge_socket(bridge, target, Type::DGRAM)?
        .send_to(data, &target.into())
        .map(drop)
}
