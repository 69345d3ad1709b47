//! Connects to a model server that is a workload in the cluster. Metered calls leave from the
//! meter's namespace. The server's other ports are reached from the run's, with its own grants.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use prism_types::service_net;
use simple_dns::{CLASS, Name, Packet, Question, RCODE, TYPE};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::name_servers;
use crate::namespace::SocketFactory;
use crate::policy::Route;

/// The lifetime of the gateway's own answers.
const TTL: Duration = Duration::from_secs(5);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The real addresses of model services. A burst of connections shares one lookup.
pub(crate) struct ModelServices {
    meter_network: Option<SocketFactory>,
    known: Mutex<HashMap<String, (Instant, IpAddr)>>,
}

impl ModelServices {
    pub(crate) fn new(meter_network: Option<SocketFactory>) -> Self {
        Self {
            meter_network,
            known: Mutex::default(),
        }
    }

    pub(crate) async fn look_up(&self, name: &str) -> Result<IpAddr, RCODE> {
        let meter_network = self.meter_network.as_ref().ok_or(RCODE::NameError)?;
        let lookup = async {
            let mut known = self.known.lock().await;
            if let Some((_, address)) = known.get(name).filter(|(at, _)| at.elapsed() < TTL) {
                return Ok(*address);
            }
            let address = ask_gateway(meter_network, name).await?;
            known.insert(name.to_owned(), (Instant::now(), address));
            Ok(address)
        };
        timeout(LOOKUP_TIMEOUT, lookup)
            .await
            .unwrap_or(Err(RCODE::ServerFailure))
    }

    pub(crate) async fn connect(
        &self,
        inside: &SocketFactory,
        name: &str,
        route: &Route,
    ) -> Option<TcpStream> {
        let address = self.look_up(name).await.ok()?;
        let source = match route.apis.is_empty() {
            true => inside,
            false => self.meter_network.as_ref()?,
        };
        let socket = source.create(TcpSocket::new_v4).await?;
        socket.connect((address, route.to.port()).into()).await.ok()
    }
}

async fn ask_gateway(member: &SocketFactory, name: &str) -> Result<IpAddr, RCODE> {
    let mut query = Packet::new_query(0);
    query.questions.push(Question::new(
        Name::new_unchecked(name),
        TYPE::A.into(),
        CLASS::IN.into(),
        false,
    ));
    let query = query.build_bytes_vec().map_err(|_| RCODE::NameError)?;
    let reply = name_servers::ask_gateway(member, &query).await;
    prism_dns::addresses(&reply.ok_or(RCODE::ServerFailure)?)?
        .into_iter()
        .find(|found| matches!(found, IpAddr::V4(address) if service_net::contains(*address)))
        .ok_or(RCODE::NameError)
}
