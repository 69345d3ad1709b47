//! Registers the services and drivers with a node.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use prism_daemon::{
    DriverContext, GrpcCall, NodeConfig, NodeError, NodeExtension, RelayService, RelayedClient,
    ServiceTask,
};
use prism_driver::{Driver, DriverResult};
use prism_gateway::{Gateway, GatewayConfig, RelayedHttp2, ServerStream, TlsProvider};
use prism_proxy::ProxyLauncher;
use prism_runtime::Runtime;
use prism_types::NodeId;
use tokio::net::TcpListener;

use crate::{
    AcmeSettings, E2bConfig, EndOptions, HistorySettings, PublicUrl, docker, end_workloads,
    services, vm,
};

/// The [`NodeConfig::extension`] of servers and workers. Workers use only its drivers, proxy and gRPC listener.
#[derive(Clone, Debug, Default)]
pub struct ServerExtension {
    /// The dashboard's address behind a proxy.
    pub public_url: Option<PublicUrl>,
    /// Settings of the E2B-compatible API.
    pub e2b: E2bConfig,
    /// The PostgreSQL database to which this server exports history while it leads.
    pub history: Option<HistorySettings>,
    /// The ACME account, which only the leader uses.
    pub acme: Option<AcmeSettings>,
    /// Whether a node that stops its workloads on exit also stops Docker containers and libvirt VMs.
    pub stops_external_workloads: bool,
    /// A flag that a second Ctrl-C sets, to kill the workloads that a shutdown waits for.
    pub force_kill: Option<&'static AtomicBool>,
}

impl NodeExtension for ServerExtension {
    fn docker_driver(
        &self,
        config: &NodeConfig,
        node: NodeId,
    ) -> Result<Option<Arc<dyn Driver>>, NodeError> {
        docker::driver(config, node)
    }

    fn vm_driver(
        &self,
        config: &NodeConfig,
        context: DriverContext<'_>,
    ) -> DriverResult<Arc<dyn Driver>> {
        vm::driver(config, context)
    }

    fn proxy_launcher(&self, config: &NodeConfig, node: NodeId) -> Option<ProxyLauncher> {
        docker::proxy_launcher(config, node)
    }

    fn stop_workloads(&self, data: &Path, runtime: &dyn Runtime) {
        let never_set = AtomicBool::new(false);
        let report = |line: &str| match self.force_kill {
            Some(force_kill) if !force_kill.load(Ordering::Relaxed) => {
                tracing::info!("{line}; press Ctrl-C again to kill all workloads")
            }
            _ => tracing::info!("{line}"),
        };
        let options = EndOptions {
            external: self.stops_external_workloads,
            remove: false,
            force_kill: self.force_kill.unwrap_or(&never_set),
            report: &report,
            warn: &|line| tracing::warn!("{line}"),
        };
        if let Err(why) = end_workloads(data, Some(runtime), options) {
            tracing::warn!("{why}");
        }
    }

    fn extend_gateway(
        &self,
        config: &NodeConfig,
        gateway: &mut GatewayConfig,
    ) -> Result<(), NodeError> {
        let public_url = self.public_url.as_ref().map(ToString::to_string);
        let names = [
            Some(gateway.server.clone()),
            config.advertise.clone(),
            public_url.clone(),
        ];
        let e2b = E2bConfig {
            has_bucket: config.offers.bucket.is_some(),
            ..self.e2b.clone()
        };
        gateway.frontends.extend([
            prism_e2b::frontend(e2b, gateway.connections_max),
            prism_dashboard::frontend(self.public_url.clone()),
            prism_mcp::frontend(names.into_iter().flatten()),
            prism_a2a::frontend(public_url),
        ]);
        let services = services::all(self, config, gateway)?;
        gateway.services.extend(services);
        Ok(())
    }

    fn serve_grpc(
        &self,
        config: &NodeConfig,
        node: NodeId,
        socket: TcpListener,
        gateway: Gateway,
        tls: TlsProvider,
    ) -> ServiceTask {
        let node = prism_grpc::LocalNode {
            id: node,
            has_docker: config.drivers.docker_host.is_some(),
        };
        let routes = prism_grpc::routes(node, call_observer(|call| call.record()));
        prism_gateway::serve_http2(socket, gateway, tls, routes)
    }

    fn serve_relayed_grpc(&self, gateway: Gateway) -> RelayService {
        let http2 = RelayedHttp2::new(gateway);
        Box::new(move |client: RelayedClient| {
            let node = prism_grpc::LocalNode {
                id: client.node,
                has_docker: client.has_docker,
            };
            let calls = client.calls;
            // The queue fills only if the worker has stopped reading.
            let observer = call_observer(move |call| drop(calls.try_send(call)));
            let routes = prism_grpc::routes(node, observer);
            http2.serve(
                Box::new(client.stream),
                client.peer,
                client.certificate,
                routes,
            )
        })
    }

    fn refuse_grpc(&self, client: Box<dyn ServerStream>, message: String) -> ServiceTask {
        let routes = prism_grpc::unavailable(message, call_observer(|call| call.record()));
        prism_gateway::serve_http2_briefly(client, routes)
    }
}

fn call_observer(report: impl Fn(GrpcCall) + Send + Sync + 'static) -> prism_grpc::CallObserver {
    Arc::new(move |method, code, duration| {
        report(GrpcCall {
            method: method.to_owned(),
            code: code.to_owned(),
            duration,
        });
    })
}
