//! Credentials for clients on the server's own machine, updated when the root CA or certificate changes.

use std::time::Duration;

use prism_pki::Pin;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How often the pin is looked at.
const LOOK: Duration = Duration::from_millis(250);

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// An administrator's token.
    pub token: String,
    /// What is pinned, if the API is served with TLS.
    pub pin: Option<Pin>,
}

/// Answers the pin of now.
pub(crate) type PinSource = Box<dyn Fn() -> Option<Pin> + Send + Sync>;

/// Sets the pin, and gives what keeps it true until it is told to stop.
pub(crate) fn follow_pin(
    credentials: watch::Sender<Credentials>,
    source: PinSource,
    stop: CancellationToken,
) -> impl Future<Output = ()> {
    let set = move || {
        let pin = source();
        credentials
            .send_if_modified(|now| pin.is_some() && std::mem::replace(&mut now.pin, pin) != pin);
    };
    set();
    async move {
        while stop
            .run_until_cancelled(tokio::time::sleep(LOOK))
            .await
            .is_some()
        {
            set();
        }
    }
}
