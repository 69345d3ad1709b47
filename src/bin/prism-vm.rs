//! The helper program for virtual machines, on the host and as a microVM's init.

fn main() -> std::process::ExitCode {
    prism_shim::main()
}
