//! Assigns specific GPUs to runs; the leader only counts them. Reservations are in-memory files, so
//! they survive daemon restarts and are shared by all of a user's nodes, including `prismctl run`.

mod cdi;
pub(crate) mod describe;
pub(crate) mod driver_files;
mod find;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

pub(crate) use find::{Gpu, find};
use prism_driver::StagedEnv;
use prism_fs::entries;
use prism_runtime::{Image, Isolation, Launch};
use prism_spec::{ImageRef, InstanceSpec, PlacementRules};
use prism_types::{Env, GpuDevice, InstanceId, MilliGpu, RunId};
use serde::{Deserialize, Serialize};

use super::StagedInputs;
use crate::Config;

/// Where NVIDIA's own images look for the driver.
pub const DRIVER_DIR: &str = "/usr/local/nvidia";
/// The search paths that get a subdirectory of [`DRIVER_DIR`].
const SEARCH_PATHS: [(&str, &str); 2] = [("LD_LIBRARY_PATH", "lib64"), ("PATH", "bin")];

#[derive(Serialize, Deserialize)]
struct GpuClaim {
    files: Vec<PathBuf>,
    /// The share of each GPU, in thousandths.
    share: u32,
    is_of_sandbox: bool,
    /// Whether the run accepts only one kind of this node's GPUs, so that the leader knows which it holds.
    #[serde(default)]
    is_of_one_kind: bool,
    /// The data directory of the claiming node, which holds a lock on it while running.
    node: PathBuf,
}

pub(crate) struct Gpus {
    pub all: Vec<Gpu>,
    dir: PathBuf,
    node: PathBuf,
    may_have_runs: fn(&Path) -> bool,
    _node_lock: Option<File>,
}

impl Gpus {
    pub(crate) fn open(config: &Config) -> Self {
        let node_lock = File::open(&config.data_dir)
            .ok()
            .filter(|dir| dir.lock_shared().is_ok());
        let mut all = find();
        if let Some(limit) = config.borrowed.as_ref().and_then(|borrowed| borrowed.gpus) {
            all.truncate(limit as usize);
        }
        describe::complete(&mut all, &config.offers);
        Self {
            all,
            dir: format!(
                "/dev/shm/prism-gpus-{}",
                rustix::process::geteuid().as_raw()
            )
            .into(),
            node: config.data_dir.clone(),
            may_have_runs: config.may_have_runs,
            _node_lock: node_lock,
        }
    }

    fn claims(&self) -> impl Iterator<Item = (String, GpuClaim)> {
        let is_own = !self.all.is_empty() && super::secrets::ensure_private_dir(&self.dir).is_ok();
        entries(&self.dir)
            .filter(move |_| is_own)
            .filter_map(|(run, path)| {
                Some((run, serde_json::from_slice(&fs::read(path).ok()?).ok()?))
            })
    }

    /// Removes the claims of this node's finished runs, and of nodes whose directory is gone.
    pub(crate) fn retain_claims(&self, is_active: impl Fn(&str) -> bool) {
        for (run, _) in self.claims().filter(|(run, claim)| {
            claim.node == self.node && !is_active(run) || !claim.node.exists()
        }) {
            let _ = fs::remove_file(self.dir.join(run));
        }
    }

    pub(crate) fn release(&self, run: &RunId) {
        if !self.all.is_empty() {
            // Most runs have no claim.
            let _ = fs::remove_file(self.dir.join(run.as_str()));
        }
    }

    fn live_claims(&self) -> Vec<GpuClaim> {
        let is_active = |claim: &GpuClaim| {
            claim.node == self.node
                || File::open(&claim.node).is_ok_and(|dir| dir.try_lock().is_err())
                || (self.may_have_runs)(&claim.node)
        };
        self.claims()
            .map(|(_, claim)| claim)
            .filter(is_active)
            .collect()
    }

    /// Describes the GPUs to the leader.
    pub(crate) fn devices(&self) -> Vec<GpuDevice> {
        let mut claims = match GpuDevice::are_mixed(self.all.iter().map(|gpu| &gpu.device)) {
            true => self.live_claims(),
            false => Vec::new(),
        };
        claims.retain(|claim| claim.node != self.node || !claim.is_of_one_kind);
        let describe = |gpu: &Gpu| {
            let own = claims.iter().filter(|it| it.files.contains(&gpu.file));
            GpuDevice {
                held: MilliGpu(own.map(|claim| claim.share).sum()),
                ..gpu.device.clone()
            }
        };
        self.all.iter().map(describe).collect()
    }

    /// Selects GPUs that meet the constraints. A fraction goes to the fullest GPU that fits, so that
    /// others stay whole. Then the smallest GPU goes first, so that large ones stay free.
    pub(crate) fn select(&self, wanted: MilliGpu, rules: &PlacementRules) -> Option<Vec<&Gpu>> {
        let claims = self.live_claims();
        let used = |gpu: &Gpu| {
            claims
                .iter()
                .filter(|claim| claim.files.contains(&gpu.file))
                .map(|claim| claim.share)
                .sum::<u32>()
        };
        let mut free: Vec<&Gpu> = self
            .all
            .iter()
            .filter(|gpu| rules.accepts_gpu(&gpu.device))
            .filter(|gpu| used(gpu) + wanted.min(MilliGpu::ONE).0 <= MilliGpu::ONE.0)
            .collect();
        free.sort_by_key(|gpu| (std::cmp::Reverse(used(gpu)), gpu.device.memory));
        free.get(..wanted.0.div_ceil(MilliGpu::ONE.0) as usize)
            .map(<[_]>::to_vec)
    }

    /// Returns the most that one run could get after this node's tasks finish, if that is less than
    /// the leader assumes. The leader sums fractions and does not see other nodes' claims.
    pub(crate) fn largest_allocation(&self) -> Option<MilliGpu> {
        let claims = self.live_claims();
        let free = |with_others: bool| {
            let long_lived = claims.iter().filter(move |claim| {
                if claim.node == self.node {
                    claim.is_of_sandbox
                } else {
                    with_others
                }
            });
            self.all.iter().map(move |gpu| {
                MilliGpu::ONE.0.saturating_sub(
                    long_lived
                        .clone()
                        .filter(|claim| claim.files.contains(&gpu.file))
                        .map(|claim| claim.share)
                        .sum(),
                )
            })
        };
        let largest = free(true)
            .filter(|free| *free == MilliGpu::ONE.0)
            .sum::<u32>()
            .max(free(true).max()?);
        (largest < free(false).sum()).then_some(MilliGpu(largest))
    }

    /// Reserves GPUs for a launch. Returns false if too few are free.
    pub(crate) fn assign(
        &self,
        wanted: MilliGpu,
        rules: &PlacementRules,
        launch: &mut Launch,
    ) -> io::Result<bool> {
        if wanted.is_none() {
            return Ok(true);
        }
        let has_image = matches!(launch.image, Image::Layers(_));
        let Some(staged) = self.reserve(&launch.id, wanted, rules, has_image)? else {
            return Ok(false);
        };
        staged.add_to(launch);
        if let Some(program) = &mut launch.program {
            self.set_variables(&launch.id, (launch.isolation, has_image), &mut program.env);
        }
        Ok(true)
    }

    /// Reserves an instance's GPUs, under the claim name that earlier releases use.
    pub(crate) fn reserve_instance(
        &self,
        id: InstanceId,
        wanted: MilliGpu,
        rules: &PlacementRules,
        has_image: bool,
    ) -> io::Result<Option<StagedInputs>> {
        match wanted.is_none() {
            true => Ok(Some(StagedInputs::default())),
            false => self.reserve(&RunId::sandbox(id), wanted, rules, has_image),
        }
    }

    pub(crate) fn release_instance(&self, id: InstanceId) {
        self.release(&RunId::sandbox(id));
    }

    /// Adds the variables of an instance's GPUs to `values`.
    pub(crate) fn instance_env(
        &self,
        id: InstanceId,
        spec: &InstanceSpec,
        values: Env,
    ) -> StagedEnv {
        let mut env = StagedEnv {
            values,
            ..StagedEnv::default()
        };
        if !spec.resources.gpu.is_none() {
            let has_image = *spec.image() != ImageRef::Host || spec.resolved.image.is_some();
            let mut added = Env::default();
            self.set_variables(
                &RunId::sandbox(id),
                (Isolation::Sandboxed, has_image),
                &mut added,
            );
            for (name, value) in added.iter() {
                match SEARCH_PATHS.iter().any(|(path, _)| *path == name) {
                    true => env.search_paths.set(name, value),
                    false => env.values.set(name, value),
                }
            }
        }
        env
    }

    /// Returns the files that the run needs, or `None` if too few GPUs are free.
    fn reserve(
        &self,
        run: &RunId,
        wanted: MilliGpu,
        rules: &PlacementRules,
        has_image: bool,
    ) -> io::Result<Option<StagedInputs>> {
        super::secrets::ensure_private_dir(&self.dir)?;
        let lock = File::open(&self.dir)?;
        lock.lock()?;
        let Some(assigned) = self.select(wanted, rules) else {
            return Ok(None);
        };
        let claim = GpuClaim {
            files: assigned.iter().map(|gpu| gpu.file.clone()).collect(),
            share: wanted.min(MilliGpu::ONE).0,
            is_of_sandbox: run.as_task().is_none(),
            is_of_one_kind: !rules.spans_gpu_kinds(self.all.iter().map(|gpu| &gpu.device)),
            node: self.node.clone(),
        };
        fs::write(self.dir.join(run.as_str()), serde_json::to_vec(&claim)?)?;
        let (is_nvidia, mut staged) = (assigned[0].is_nvidia, StagedInputs::default());
        let common: &[&str] = if is_nvidia {
            &["/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"]
        } else {
            &["/dev/kfd"]
        };
        let common = common.iter().map(Path::new).filter(|file| file.exists());
        staged.devices.extend(
            claim
                .files
                .iter()
                .map(PathBuf::as_path)
                .chain(common)
                .map(Path::to_path_buf),
        );
        if is_nvidia && has_image {
            for (at, path) in driver_files::find(Path::new("/")) {
                staged.mount(path, at, true);
            }
        }
        Ok(Some(staged))
    }

    /// Sets the environment variables that select a run's GPUs.
    pub(crate) fn set_variables(
        &self,
        run: &RunId,
        (isolation, has_image): (Isolation, bool),
        env: &mut Env,
    ) {
        let Some((_, claim)) = self.claims().find(|(id, _)| id == run.as_str()) else {
            return;
        };
        let assigned: Vec<&Gpu> = self
            .all
            .iter()
            .filter(|gpu| claim.files.contains(&gpu.file))
            .collect();
        let host_ids = Vec::from_iter(assigned.iter().map(|gpu| gpu.id.clone())).join(",");
        // In a sandbox, drivers number only the GPUs whose device files are visible.
        let indexes = Vec::from_iter((0..assigned.len()).map(|n| n.to_string())).join(",");
        let visible = if !isolation.is_isolated() {
            &host_ids
        } else {
            &indexes
        };
        env.set("PRISM_GPUS", &host_ids);
        if assigned.iter().all(|gpu| !gpu.is_nvidia) {
            return env.extend([
                ("ROCR_VISIBLE_DEVICES", visible),
                ("HIP_VISIBLE_DEVICES", &indexes),
            ]);
        }
        env.extend([
            ("CUDA_VISIBLE_DEVICES", visible.as_str()),
            ("NVIDIA_VISIBLE_DEVICES", &host_ids),
            ("CUDA_DEVICE_ORDER", "PCI_BUS_ID"),
        ]);
        for (name, dir) in SEARCH_PATHS.into_iter().filter(|_| has_image) {
            let before = env
                .get(name)
                .map_or(String::new(), |before| format!("{before}:"));
            env.set(name, format!("{before}{DRIVER_DIR}/{dir}"));
        }
    }
}
