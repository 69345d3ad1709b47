//! Connects to a model server that is a workload in the cluster. The relay does so from inside the
//! run's namespace, so the service network applies the run's own grants.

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

/// The lifetime of the gateway's own answers.
const TTL: Duration = Duration::from_secs(5);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The real addresses of model services. A burst of connections shares one lookup.
#[derive(Default)]
pub(crate) struct ModelServices(Mutex<HashMap<String, (Instant, IpAddr)>>);

impl ModelServices {
    pub(crate) async fn look_up(
        &self,
        inside: &SocketFactory,
        name: &str,
    ) -> Result<IpAddr, RCODE> {
        let lookup = async {
            let mut known = self.0.lock().await;
            if let Some((_, address)) = known.get(name).filter(|(at, _)| at.elapsed() < TTL) {
                return Ok(*address);
            }
            let address = ask_gateway(inside, name).await?;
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
        port: u16,
    ) -> Option<TcpStream> {
        let address = self.look_up(inside, name).await.ok()?;
        let socket = inside.create(TcpSocket::new_v4).await?;
        socket.connect((address, port).into()).await.ok()
    }
}

async fn ask_gateway(inside: &SocketFactory, name: &str) -> Result<IpAddr, RCODE> {
    if inside.member.is_none() {
        return Err(RCODE::NameError);
    }
    let mut query = Packet::new_query(0);
    query.questions.push(Question::new(
        Name::new_unchecked(name),
        TYPE::A.into(),
        CLASS::IN.into(),
        false,
    ));
    let query = query.build_bytes_vec().map_err(|_| RCODE::NameError)?;
    let reply = name_servers::ask_gateway(inside, &query).await;
    prism_dns::addresses(&reply.ok_or(RCODE::ServerFailure)?)?
        .into_iter()
        .find(|found| matches!(found, IpAddr::V4(address) if service_net::contains(*address)))
        .ok_or(RCODE::NameError)
}
