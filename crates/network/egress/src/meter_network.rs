//! The network namespace from which the meter reaches model servers in the cluster. It joins the
//! service network as a member of its own, so the run needs no access to those servers.

use std::io;

use prism_runtime::ServiceLink;
use rustix::thread::UnshareFlags;

use crate::namespace::SocketFactory;

/// Creates the namespace, which lasts until the relay exits.
pub(crate) fn join(link: ServiceLink) -> io::Result<SocketFactory> {
    let set_up = move || {
        #[expect(deprecated, reason = "unsound only for the table of descriptors")]
        rustix::thread::unshare(UnshareFlags::NEWNET)?;
        prism_router::join::join(&link.socket, &link.ticket)?;
        crate::relay::drop_privileges()
    };
    let (sockets, ()) = SocketFactory::start(set_up).map_err(|error| {
        io::Error::other(format!(
            "model_apis: the meter cannot join the service network: {error}"
        ))
    })?;
    Ok(sockets)
}
