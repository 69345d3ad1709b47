//! Recognises the origins of a run's model APIs by name and by address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use prism_meter::MeterSettings;
use prism_types::model::{ModelOrigin, ModelProvider};
use prism_types::{HOST_NAMES, service_net};

/// The relay's DNS gives model services consecutive addresses from here, which are routed to the
/// relay. Their real addresses are routed past it.
const FIRST_SERVICE_ADDRESS: u32 = Ipv4Addr::new(192, 0, 0, 16).to_bits();

enum OriginHost {
    Name(String),
    /// As seen from the node.
    Address(IpAddr),
    /// The name of a workload in the cluster.
    Service(String),
}

struct Origin {
    host: OriginHost,
    port: u16,
    is_tls: bool,
    has_key: bool,
}

/// The origins in the order of [`MeterSettings::apis`], so an index identifies an API.
#[derive(Default)]
pub(crate) struct ModelOrigins {
    origins: Vec<Origin>,
    /// `.NAMESPACE.prism.internal`, which a service in the run's own namespace may omit.
    own_domain: String,
    /// The providers' own hosts, for the APIs that have another server.
    replaced: Vec<(String, ModelProvider)>,
}

/// Treats both loopback addresses as one, because the relay falls back from one to the other.
fn is_same_server(a: IpAddr, b: IpAddr) -> bool {
    let is_localhost = |it: IpAddr| it == Ipv4Addr::LOCALHOST || it == Ipv6Addr::LOCALHOST;
    a == b || is_localhost(a) && is_localhost(b)
}

fn literal_address(host: &str) -> Option<IpAddr> {
    match HOST_NAMES.contains(&host) {
        true => Some(Ipv4Addr::LOCALHOST.into()),
        false => host.parse().ok().map(|it: IpAddr| it.to_canonical()),
    }
}

impl ModelOrigins {
    pub(crate) fn new(settings: &MeterSettings) -> Self {
        let origins = settings.apis.iter().map(|metered| {
            let origin = metered.api.origin();
            Origin {
                host: match literal_address(&origin.host) {
                    Some(address) => OriginHost::Address(address),
                    None if metered.api.service().is_some() => OriginHost::Service(origin.host),
                    None => OriginHost::Name(origin.host),
                },
                port: origin.port,
                is_tls: origin.is_tls,
                has_key: metered.key.is_some(),
            }
        });
        let replaced = settings.apis.iter().filter_map(|metered| {
            let provider = metered.api.url.as_ref().and(Some(metered.api.provider))?;
            let own = provider.default_url().parse::<ModelOrigin>().ok()?;
            Some((own.host, provider))
        });
        Self {
            replaced: replaced.collect(),
            origins: origins.collect(),
            own_domain: format!(".{}.{}", settings.namespace, service_net::DOMAIN),
        }
    }

    fn on_port(&self, port: u16) -> impl Iterator<Item = (usize, &Origin)> {
        let all = self.origins.iter().enumerate();
        all.filter(move |(_, origin)| origin.port == port)
    }

    /// Whether an origin has this DNS name, which is resolved on the node.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.origins
            .iter()
            .any(|origin| matches!(&origin.host, OriginHost::Name(own) if own == name))
    }

    /// The provider whose own host is `name`, if the run's API for it has another server.
    pub(crate) fn replaced_provider(&self, name: &str) -> Option<ModelProvider> {
        let (_, provider) = self.replaced.iter().find(|(host, _)| host == name)?;
        Some(*provider)
    }

    /// The DNS names of the origins on a port.
    pub(crate) fn names(&self, port: u16) -> impl Iterator<Item = &str> {
        self.on_port(port)
            .filter_map(|(_, origin)| match &origin.host {
                OriginHost::Name(name) => Some(name.as_str()),
                _ => None,
            })
    }

    /// Whether a TLS handshake on this port could name an origin.
    pub(crate) fn has_tls_name_on(&self, port: u16) -> bool {
        self.on_port(port)
            .any(|(_, origin)| origin.is_tls && matches!(origin.host, OriginHost::Name(_)))
    }

    pub(crate) fn is_tls(&self, api: usize) -> bool {
        self.origins[api].is_tls
    }

    /// Whether no other host may be reached at an origin's address and port. A server that needs
    /// no key could answer calls under any name.
    pub(crate) fn owns_address(&self, api: usize) -> bool {
        let origin = &self.origins[api];
        !origin.has_key || !matches!(origin.host, OriginHost::Name(_))
    }

    /// Whether `name` is the host of an API without a key on this port.
    pub(crate) fn is_keyless_name(&self, name: &str, port: u16) -> bool {
        self.on_port(port).any(|(_, origin)| {
            !origin.has_key && matches!(&origin.host, OriginHost::Name(own) if own == name)
        })
    }

    /// The addresses of the APIs without a key on this port, if their URLs have no DNS name.
    pub(crate) fn keyless_addresses(&self, port: u16) -> impl Iterator<Item = IpAddr> {
        self.on_port(port)
            .filter_map(|(_, origin)| match origin.host {
                OriginHost::Address(address) if !origin.has_key => Some(address),
                _ => None,
            })
    }

    /// The APIs at a destination, given the names that resolved to it.
    pub(crate) fn at(&self, to: SocketAddr, names: &[String]) -> Vec<usize> {
        let found = self
            .on_port(to.port())
            .filter(|(_, origin)| match &origin.host {
                OriginHost::Name(name) => names.contains(name),
                OriginHost::Address(address) => is_same_server(*address, to.ip()),
                OriginHost::Service(name) => self.service_address(name) == Some(to.ip()),
            });
        found.map(|(api, _)| api).collect()
    }

    /// The APIs that a request or TLS handshake for `host` names.
    pub(crate) fn named(&self, host: &str, port: u16) -> Vec<usize> {
        let found = self.on_port(port).filter(|(_, origin)| match &origin.host {
            OriginHost::Name(name) => name == host,
            OriginHost::Address(address) => {
                literal_address(host).is_some_and(|other| is_same_server(*address, other))
            }
            OriginHost::Service(name) => self.is_same_service(name, host),
        });
        found.map(|(api, _)| api).collect()
    }

    fn is_same_service(&self, a: &str, b: &str) -> bool {
        let [a, b] = [a, b].map(|name| name.strip_suffix(&self.own_domain).unwrap_or(name));
        a == b
    }

    fn services(&self) -> impl Iterator<Item = (IpAddr, &str)> {
        let addresses = (FIRST_SERVICE_ADDRESS..).map(Ipv4Addr::from_bits);
        let all = self.origins.iter().zip(addresses);
        all.filter_map(|(origin, address)| match &origin.host {
            OriginHost::Service(name) => Some((IpAddr::V4(address), name.as_str())),
            _ => None,
        })
    }

    /// The address that the run gets for `name`, if that is a model service.
    pub(crate) fn service_address(&self, name: &str) -> Option<IpAddr> {
        let mut services = self.services();
        let (address, _) = services.find(|(_, own)| self.is_same_service(own, name))?;
        Some(address)
    }

    /// The service behind a [`Self::service_address`].
    pub(crate) fn service_at(&self, address: IpAddr) -> Option<&str> {
        let (_, name) = self.services().find(|(own, _)| *own == address)?;
        self.service_address(name)
            .filter(|first| *first == address)
            .map(|_| name)
    }
}
