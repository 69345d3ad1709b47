//! Passes the build profile to the program, which reports it with each result.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for name in ["PROFILE", "OPT_LEVEL"] {
        let value = std::env::var(name).expect("cargo sets it for build scripts");
        println!("cargo::rustc-env=PRISM_BUILD_{name}={value}");
    }
}
