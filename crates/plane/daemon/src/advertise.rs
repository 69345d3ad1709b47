//! Chooses a server's advertised address: `--advertise`, else the listen address, else (for a wildcard) the
//! source address of the route to its peers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// The address of this machine from which it would reach another. Nothing is sent.
fn route(to: SocketAddr) -> Option<IpAddr> {
    let any: SocketAddr = match to {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(to).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    (!ip.is_unspecified()).then_some(ip)
}

/// Where this server is, and why that was chosen. `before` is what was chosen at its last start.
pub fn choose(
    told: Option<&str>,
    listens: SocketAddr,
    peers: &[SocketAddr],
    before: Option<IpAddr>,
) -> Result<(String, String), String> {
    if let Some(told) = told {
        let address = match told.parse::<IpAddr>() {
            Ok(ip) => SocketAddr::new(ip, listens.port()).to_string(),
            Err(_) if !told.contains(':') => format!("{told}:{}", listens.port()),
            Err(_) => told.to_owned(),
        };
        let ip = address.parse::<SocketAddr>().map(|a| a.ip());
        if ip.is_ok_and(|ip| ip.is_unspecified()) {
            return Err(format!(
                "--advertise: {told} is a wildcard address that other nodes cannot connect to; use a specific address of this machine"
            ));
        }
        return Ok((address, "set by --advertise".to_owned()));
    }
    if !listens.ip().is_unspecified() {
        return Ok((listens.to_string(), "it is the listen address".to_owned()));
    }
    if let Some((ip, why)) = of_machine(listens, peers, before) {
        return Ok((SocketAddr::new(ip, listens.port()).to_string(), why));
    }
    // After a power cut the network may come later than this server, and the others must not be sent to themselves.
    let (ip, why) = match before.filter(|ip| !ip.is_loopback()) {
        Some(ip) => (
            ip,
            "this machine has no address yet, so the previous one is used",
        ),
        None if listens.is_ipv4() => (
            Ipv4Addr::LOCALHOST.into(),
            "this machine has no other address",
        ),
        None => (
            Ipv6Addr::LOCALHOST.into(),
            "this machine has no other address",
        ),
    };
    Ok((
        SocketAddr::new(ip, listens.port()).to_string(),
        why.to_owned(),
    ))
}

/// The likeliest of this machine's addresses, and why.
fn of_machine(
    listens: SocketAddr,
    peers: &[SocketAddr],
    before: Option<IpAddr>,
) -> Option<(IpAddr, String)> {
    // Addresses kept for documents (RFC 5737, RFC 3849): the way out of this machine leads there as to everywhere.
    let out = [
        SocketAddr::from(([192, 0, 2, 1], 9)),
        SocketAddr::new(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into(), 9),
    ];
    let fits = |to: &&SocketAddr| listens.is_ipv6() || to.is_ipv4();
    // The list of founders has this machine too, whose own name Debian puts on loopback.
    let routes = peers
        .iter()
        .filter(fits)
        .filter_map(|to| Some((route(*to)?, *to)));
    if let Some((ip, to)) = routes.min_by_key(|(ip, to)| (ip.is_loopback(), *ip == to.ip())) {
        return Some((ip, format!("source address of the route to {to}")));
    }
    // A network that was added since, such as a VPN, may have the way out by now.
    let still_has = |ip: &IpAddr| {
        !ip.is_loopback()
            && (listens.is_ipv6() || ip.is_ipv4())
            && UdpSocket::bind((*ip, 0)).is_ok()
    };
    if let Some(ip) = before.filter(still_has) {
        return Some((
            ip,
            "used at the last start; override it with --advertise".to_owned(),
        ));
    }
    if let Some(ip) = out.iter().filter(fits).find_map(|to| route(*to)) {
        return Some((ip, "source address of the default route".to_owned()));
    }
    // A network without a router.
    let of_guests = |name: &str| {
        ["docker", "br-", "virbr", "cni"]
            .iter()
            .any(|begin| name.starts_with(begin))
    };
    let all = if_addrs::get_if_addrs().ok()?.into_iter();
    let found = all
        .filter(|it| !it.is_loopback() && !it.is_link_local() && !of_guests(&it.name))
        .filter(|it| listens.is_ipv6() || it.ip().is_ipv4())
        .min_by_key(|it| it.ip().is_ipv6())?;
    Some((found.ip(), format!("address of interface {}", found.name)))
}

/// The address that this machine has now, if it no longer has the one that was chosen.
pub fn moved_from(chosen: SocketAddr) -> Option<IpAddr> {
    let lost = UdpSocket::bind((chosen.ip(), 0)).err()?;
    let found = (lost.kind() == std::io::ErrorKind::AddrNotAvailable)
        .then(|| of_machine(chosen, &[], None));
    found
        .flatten()
        .map(|(ip, _)| ip)
        .filter(|ip| *ip != chosen.ip())
}
