//! sluice-witness, a cluster member that votes and forwards nothing.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    cluster::witness::main()
}
