//! Saves the members, so that a proxy that adopts the router knows who is behind each link. Links do
//! not survive a reboot, so the file is never synced.

use std::sync::Arc;
use std::time::Duration;

use prism_background::{CallFailure, LoopRunner};
use prism_fs::Durability;
use prism_types::ConditionKind;
use serde::{Deserialize, Serialize};

use super::{MemberRegistry, ensure_router};
use crate::process::ProxyState;
use crate::{blocking, files};

const SAVE_DELAY: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
struct SavedMembers {
    boot_id: String,
    epoch: Option<u64>,
    registry: MemberRegistry,
}

fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

pub(crate) async fn restore(proxy: &Arc<ProxyState>) {
    let saved = files::load::<SavedMembers>(&proxy.dir.join(files::MEMBERS));
    let Some(saved) = saved.filter(|saved| saved.boot_id == boot_id()) else {
        return;
    };
    for instance in saved.registry.all().filter_map(|member| member.instance) {
        proxy.upstreams.set_member(instance, true);
    }
    *proxy.members.registry() = saved.registry;
    proxy.members.epoch.send_replace(saved.epoch);
    let _logged_and_retried = ensure_router(proxy).await;
}

pub(super) async fn keep_saved(proxy: &ProxyState) {
    let boot_id = boot_id();
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("saved members"));
    loop {
        let count = || proxy.members.registry().all().len();
        proxy.members.unsaved.until_due(SAVE_DELAY, count).await;
        let saved = SavedMembers {
            boot_id: boot_id.clone(),
            epoch: *proxy.members.epoch.borrow(),
            registry: proxy.members.registry().clone(),
        };
        let path = proxy.dir.join(files::MEMBERS);
        let written = blocking(move || files::save(&path, &saved, Durability::None));
        runner
            .round(async { written.await.map_err(CallFailure::later) })
            .await;
    }
}
