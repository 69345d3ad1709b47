//! Releases the memory that only startup needs.

use std::time::Duration;

/// Lets the first requests and the remaining startup tasks run while their code is still mapped.
const DELAY: Duration = Duration::from_secs(1);

/// Trims the heap and unmaps the executable's clean pages once, shortly after the node is ready.
/// Startup reads all relocations and runs much code only once, and each fault maps its neighbours too.
pub(crate) fn release_soon() {
    tokio::spawn(async {
        tokio::time::sleep(DELAY).await;
        tokio::task::spawn_blocking(release);
    });
}

fn release() {
    prism_sys::memory::trim_heap();
    if let Err(error) = prism_sys::memory::unmap_clean_executable_pages() {
        tracing::debug!(%error, "cannot unmap the code that startup used");
    }
}
