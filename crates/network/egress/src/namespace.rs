//! Sets up the interface, addresses, routes and sockets in the sandbox's network namespace.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::mpsc;

use prism_router::netlink::{NetlinkMessage, NetlinkSocket};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::oneshot;

const INTERFACE: &str = "eth0";
/// Close to the maximum IP packet size, because every packet passes through the relay.
pub(crate) const MTU: u32 = 65_520;

/// The relay's addresses for one IP family. The IPv4 addresses come from a reserved, unrouted range (RFC 7335).
#[derive(Clone, Copy)]
pub(crate) struct Addresses {
    pub sandbox: IpAddr,
    /// The address that maps to the host's loopback.
    pub host: IpAddr,
    /// The source address of the sandbox's connections after translation to the relay's listener.
    pub translated: IpAddr,
}

const fn v4(last: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, last))
}

const fn v6(last: u16) -> IpAddr {
    IpAddr::V6(Ipv6Addr::new(0xfd70, 0x7269, 0x736d, 0, 0, 0, 0, last))
}

pub(crate) const RESOLVER: IpAddr = v4(1);
pub(crate) const V4: Addresses = Addresses {
    sandbox: IpAddr::V4(prism_runtime::RELAY_RUN_ADDRESS),
    host: IpAddr::V4(prism_runtime::HOST_GATEWAY),
    translated: IpAddr::V4(prism_runtime::RELAY_TRANSLATED_ADDRESS),
};
pub(crate) const V6: Addresses = Addresses {
    sandbox: v6(2),
    host: v6(3),
    translated: v6(4),
};

impl Addresses {
    pub(crate) fn for_family(address: IpAddr) -> Self {
        if address.is_ipv4() { V4 } else { V6 }
    }
}

/// Whether the relay answers DNS queries at this destination.
pub(crate) fn is_resolver(to: SocketAddr) -> bool {
    to.port() == prism_dns::PORT
        && (to.ip() == RESOLVER || to.ip() == prism_router::DOCKER_RESOLVER)
}

type NamespaceJob = Box<dyn FnOnce() + Send>;

/// Creates sockets on a thread that lives in the namespace.
pub(crate) struct SocketFactory {
    jobs: mpsc::Sender<NamespaceJob>,
    /// The namespace's address on the service network.
    pub member: Option<Ipv4Addr>,
}

/// Configures the namespace. Returns a socket factory, the TUN device and a listener for each IP family.
/// `queue_length` overrides the number of packets that the device holds for the relay.
pub(crate) fn enter(
    namespace: OwnedFd,
    queue_length: Option<u32>,
) -> io::Result<(SocketFactory, File, Vec<TcpListener>)> {
    let (sockets, (device, listeners)) =
        SocketFactory::start(move || set_up(&namespace, queue_length))?;
    Ok((sockets, device, listeners))
}

impl SocketFactory {
    /// Starts the thread, and waits until `enter` has moved it into its namespace.
    pub(crate) fn start<T: Send + 'static>(
        enter: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<(Self, T)> {
        let (ready_tx, ready_rx) = mpsc::channel();
        let (jobs, queue) = mpsc::channel::<NamespaceJob>();
        std::thread::Builder::new().spawn(move || {
            let ready = enter().map(|parts| (parts, prism_runtime::member_address()));
            // The relay may have stopped waiting.
            let _ = ready_tx.send(ready);
            for job in queue {
                job();
            }
        })?;
        let (parts, member) = ready_rx.recv().map_err(io::Error::other)??;
        Ok((Self { jobs, member }, parts))
    }

    /// Runs `socket` in the namespace.
    pub(crate) async fn create<T: Send + 'static>(
        &self,
        socket: fn() -> io::Result<T>,
    ) -> Option<T> {
        let (result_tx, result_rx) = oneshot::channel();
        self.jobs
            .send(Box::new(move || drop(result_tx.send(socket()))))
            .ok()?;
        result_rx.await.ok()?.ok()
    }

    /// Connects to a port in the sandbox, trying each of its addresses.
    pub(crate) async fn connect(&self, port: u16) -> Option<TcpStream> {
        let addresses: [IpAddr; 4] = [
            Ipv4Addr::LOCALHOST.into(),
            Ipv6Addr::LOCALHOST.into(),
            [127, 0, 1, 1].into(),
            V4.sandbox,
        ];
        for address in addresses.into_iter().chain(self.member.map(IpAddr::V4)) {
            let new = if address.is_ipv4() {
                TcpSocket::new_v4
            } else {
                TcpSocket::new_v6
            };
            if let Some(socket) = self.create(new).await
                && let Ok(stream) = socket.connect((address, port).into()).await
            {
                return Some(stream);
            }
        }
        None
    }
}

fn set_up(namespace: &OwnedFd, queue_length: Option<u32>) -> io::Result<(File, Vec<TcpListener>)> {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
    let device = prism_sys::tun::open(INTERFACE).map_err(|e| {
        io::Error::other(format!("/dev/net/tun: {e}; the device must exist with mode 0666 (in a container, add --device /dev/net/tun)"))
    })?;
    let netlink = NetlinkSocket::route()?;
    let index = rustix::net::netdevice::name_to_index(&netlink, INTERFACE)?.to_ne_bytes();
    if let Some(length) = queue_length {
        let link = [[0; 4], index, [0; 4], [0; 4]].concat();
        let attribute = (libc::IFLA_TXQLEN, &length.to_ne_bytes()[..]);
        // The default length works too, with more retransmissions.
        let _ = request(&netlink, libc::RTM_SETLINK, &link, attribute);
    }
    let up = libc::IFF_UP.to_ne_bytes();
    request(
        &netlink,
        libc::RTM_SETLINK,
        &[[0; 4], index, up, up].concat(),
        (libc::IFLA_MTU, &MTU.to_ne_bytes()),
    )?;
    let mut listeners = vec![add_family(&netlink, index, V4.sandbox)?];
    // The kernel may lack IPv6 support.
    listeners.extend(add_family(&netlink, index, V6.sandbox));
    if prism_runtime::member_address().is_some() {
        // The gateway resolves only service names for a member that has a relay.
        let source = prism_runtime::RELAY_RUN_ADDRESS;
        prism_router::route_docker_resolver(&netlink, u32::from_ne_bytes(index), source, None)?;
    }
    crate::relay::drop_privileges()?;
    Ok((device, listeners))
}

/// Gives the interface an address and the default route.
fn add_family(netlink: &NetlinkSocket, index: [u8; 4], address: IpAddr) -> io::Result<TcpListener> {
    let (family, bits, octets) = match address {
        IpAddr::V4(address) => (libc::AF_INET as u8, 32, address.octets().to_vec()),
        IpAddr::V6(address) => (libc::AF_INET6 as u8, 128, address.octets().to_vec()),
    };
    request(
        netlink,
        libc::RTM_NEWADDR,
        &[[family, bits, libc::IFA_F_NODAD as u8, 0], index].concat(),
        (libc::IFA_LOCAL, &octets),
    )?;
    let route = [
        [family, 0, 0, 0],
        [
            libc::RT_TABLE_MAIN,
            libc::RTPROT_BOOT,
            libc::RT_SCOPE_LINK,
            libc::RTN_UNICAST,
        ],
        [0; 4],
    ];
    request(
        netlink,
        libc::RTM_NEWROUTE,
        &route.concat(),
        (libc::RTA_OIF, &index),
    )?;
    let listener = TcpListener::bind((address, 0))?;
    rustix::net::listen(&listener, libc::SOMAXCONN)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Sends an rtnetlink(7) message with one attribute and waits for its acknowledgement.
fn request(
    netlink: &NetlinkSocket,
    kind: u16,
    body: &[u8],
    (attribute, value): (u16, &[u8]),
) -> io::Result<()> {
    netlink.request(NetlinkMessage::new(kind, libc::NLM_F_CREATE, body).attribute(attribute, value))
}
