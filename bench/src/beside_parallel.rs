//! `beside-parallel`: the example "turbine" by `prismctl run`, beside the same commands by GNU parallel.

use anyhow::Result;
use serde_json::{Value, json};

use crate::Scale;
use crate::host::cpus;
use crate::shell::Shell;
use crate::stats::{median, round};

const PREPARE: &str = "prismctl example turbine; cd turbine; ln -s /opt/prism-test/venv .venv; .venv/bin/python simulate.py; .venv/bin/python train.py";
const PRISM: &str = "cd turbine; prismctl run --new sweep.yaml";
const PARALLEL: &str = "cd turbine; OMP_NUM_THREADS=1 parallel -j $(nproc) \
    'PRISM_SEED={3} .venv/bin/python train.py --lr {1} --depth {2} --out out/{#}' ::: 0.01 0.05 0.2 ::: 2 4 ::: 0 1 2";

pub fn run(scale: Scale) -> Result<Value> {
    let (shell, mut parallel, mut prism) = (Shell::new()?, Vec::new(), Vec::new());
    shell.time(PREPARE)?;
    for _ in 0..scale.pick(5, 1) {
        parallel.push(shell.time(PARALLEL)?);
        prism.push(shell.time(PRISM)?);
    }
    eprintln!("parallel {parallel:.1?}, Prism {prism:.1?}");
    let [parallel, prism] = [parallel, prism].map(|times| median(times).as_secs_f64());
    Ok(
        json!({"at_once": cpus(), "quick": scale.quick, "parallel_s": round(parallel), "prism_s": round(prism), "ratio": round(prism / parallel)}),
    )
}
