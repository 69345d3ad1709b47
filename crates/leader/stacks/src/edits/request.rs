//! Checks the body of an edit, and turns it into edits of a spec.

use std::collections::BTreeSet;

use prism_api::{NewMount, NewRoute, WorkloadEditBody};
use prism_app::RouteAddress;
use prism_gateway::service::{ApiError, ApiResult};
use prism_spec::{NamedVolume, RouteLogin, RouteSpec, RouteTls, SettingEdit, WorkloadSpec};
use prism_types::{Bytes, PortProtocol, clean_path};

fn invalid(field: &'static str, why: &str) -> ApiError {
    ApiError::invalid(format!("{field}: {why}")).detail("field", field)
}

/// Refuses an edit that would have no effect on `current`, or would replace something unasked.
pub(crate) fn check(body: &WorkloadEditBody, current: &WorkloadSpec) -> ApiResult<()> {
    let (attached, policy) = (&current.instance.attached, &current.policy);
    if body.replicas.is_some() && (policy.per_node || policy.scale.is_some()) {
        let why = "the count follows `scale` or the number of nodes; change that in the spec";
        return Err(invalid("replicas", why));
    }
    for name in body.set_env.iter().flat_map(|all| all.keys()) {
        let mut secrets = attached.secrets.iter();
        let secret = secrets.find(|it| it.env.as_ref() == Some(name));
        let detached = body.detach_secrets.as_deref().unwrap_or_default();
        if let Some(secret) = secret.filter(|it| !detached.contains(&it.name)) {
            let why = format!("the secret {} sets {name}; detach it first", secret.name);
            return Err(invalid("set_env", &why));
        }
    }
    let removed = removed_routes(body);
    for route in body.add_routes.iter().flatten() {
        let address = RouteAddress::parse(&route.url).to_string();
        if !removed.contains(&address) && policy.routes.iter().any(|it| it.address() == address) {
            return Err(invalid(
                "add_routes",
                &format!("{address} has a route already"),
            ));
        }
    }
    body.mount
        .iter()
        .flatten()
        .try_for_each(|mount| check_mount(mount, body, current))
}

fn check_mount(mount: &NewMount, body: &WorkloadEditBody, current: &WorkloadSpec) -> ApiResult<()> {
    let at = clean_path(&mount.at);
    let is_freed = body.unmount.iter().flatten().any(|it| clean_path(it) == at);
    let why = if !mount.at.starts_with('/') {
        format!(
            "expected an absolute path such as /data, found {:?}",
            mount.at
        )
    } else if mount.size.is_some_and(|size| size < Bytes::mib(1)) {
        "expected a size of at least 1Mi; a number without a unit is bytes".to_owned()
    } else if !is_freed && !SettingEdit::Unmount(at.clone()).holds_in(current) {
        format!("{at} has a mount already; unmount it first")
    } else {
        return Ok(());
    };
    Err(invalid("mount", &why))
}

/// The addresses of the routes to remove.
pub(crate) fn removed_routes(body: &WorkloadEditBody) -> Vec<String> {
    let urls = body.remove_routes.iter().flatten();
    Vec::from_iter(urls.map(|url| RouteAddress::parse(url).to_string()))
}

/// The login of a new route, which must not open pages that the present routes protect.
pub(crate) fn inherited_login(current: &WorkloadSpec) -> Option<RouteLogin> {
    let routes = current.policy.routes.iter();
    routes.filter_map(RouteSpec::required_login).max()
}

pub(super) fn spec_edits(
    body: &WorkloadEditBody,
    current: &WorkloadSpec,
) -> ApiResult<Vec<SettingEdit>> {
    let variable = |name: &String, value: Option<&String>| SettingEdit::Variable {
        name: name.clone(),
        value: value.cloned(),
    };
    let (unset, set) = (body.unset_env.iter(), body.set_env.iter());
    let (detached, unmounted) = (body.detach_secrets.iter(), body.unmount.iter());
    let mut edits = Vec::from_iter(unset.flatten().map(|name| variable(name, None)));
    edits.extend(detached.flatten().cloned().map(SettingEdit::DetachSecret));
    edits.extend(
        removed_routes(body)
            .into_iter()
            .map(SettingEdit::RemoveRoute),
    );
    edits.extend(
        unmounted
            .flatten()
            .map(|at| SettingEdit::Unmount(clean_path(at))),
    );
    edits.extend(
        set.flatten()
            .map(|(name, value)| variable(name, Some(value))),
    );
    for (variable, secret) in body.attach_secrets.clone().unwrap_or_default() {
        edits.push(SettingEdit::AttachSecret { variable, secret });
    }
    for route in body.add_routes.iter().flatten() {
        edits.push(SettingEdit::AddRoute(new_route(route, current)?));
    }
    edits.extend(body.cpu.map(SettingEdit::Cpu));
    edits.extend(body.memory.map(SettingEdit::Memory));
    edits.extend(body.replicas.map(SettingEdit::Replicas));
    let mounts = body.mount.iter().flatten();
    edits.extend(mounts.map(|it| SettingEdit::Mount(new_volume(it, current))));
    Ok(edits)
}

fn new_route(route: &NewRoute, current: &WorkloadSpec) -> ApiResult<RouteSpec> {
    let address = RouteAddress::parse(&route.url);
    let unknown = || invalid("add_routes", "name the port on which the program listens");
    Ok(RouteSpec {
        port: route
            .port
            .or_else(|| only_port(current))
            .ok_or_else(unknown)?,
        tls: if address.is_https {
            RouteTls::Auto
        } else {
            RouteTls::Off
        },
        login: inherited_login(current),
        host: address.host,
        path: address.path,
    })
}

fn only_port(spec: &WorkloadSpec) -> Option<u16> {
    let published = spec
        .policy
        .publish
        .iter()
        .map(|it| (it.inside, it.protocol));
    let declared = spec.instance.service.ports.iter();
    let ports = published.chain(declared.map(|it| (it.port, it.protocol)));
    let tcp = ports.filter(|it| it.1 == PortProtocol::Tcp).map(|it| it.0);
    let all = BTreeSet::from_iter(tcp.chain(spec.policy.routes.iter().map(|it| it.port)));
    all.first().copied().filter(|_| all.len() == 1)
}

/// An unnamed volume is named after its path, so that mounting the path again finds its data.
fn new_volume(mount: &NewMount, current: &WorkloadSpec) -> NamedVolume {
    let at = clean_path(&mount.at);
    let own = || prism_stack::stack_name(&format!("{}:{at}", current.name));
    let size = mount.size.or(mount.name.is_none().then_some(Bytes(0)));
    NamedVolume {
        name: mount.name.clone().unwrap_or_else(own),
        at,
        read_only: None,
        size,
        keep: size.is_some(),
        managed: None,
        subpath: None,
        no_copy: false,
        sync: None,
        file: false,
    }
}
