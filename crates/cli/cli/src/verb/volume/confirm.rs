//! Asks on a terminal before a volume's files are replaced.

use prism_api::{VolumeStatus, routes};
use prism_types::Reason;

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::prompt;
use crate::server::Server;

pub(super) async fn replacement(
    name: &str,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    if !(prompt::can_ask() && out.terminal) {
        return Ok(());
    }
    match server.call(routes::VolumeGet.at(name)).await {
        Ok(volume)
            if volume.state == Some(VolumeStatus::Lost) && volume.rolled_back != Some(true) =>
        {
            return Ok(());
        }
        Err(why) if why.reason() == Some(Reason::NotFound) => return Ok(()),
        // A token may be allowed to replace a volume that it cannot read.
        Err(why) if why.reason() != Some(Reason::Forbidden) => return Err(why),
        _ => {}
    }
    prompt::confirm(&format!("replace all files of volume {name}?"), out).await
}
