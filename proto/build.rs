//! Generates the messages, services, JSON mapping and descriptor set of `sluice.v1`.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use prost::Message;

const FILES: &[&str] = &[
    "v1/capture",
    "v1/changes",
    "v1/cluster",
    "v1/config",
    "v1/counters",
    "v1/credentials",
    "v1/error",
    "v1/events",
    "v1/fabric",
    "v1/host",
    "v1/interfaces",
    "v1/lags",
    "v1/link_readiness",
    "v1/ping",
    "v1/rate_limit",
    "v1/readiness",
    "v1/rebalance",
    "v1/redundancy",
    "v1/resources",
    "v1/source_guard",
    "v1/state",
    "v1/suppression",
    "v1/tokens",
    "v1/trace",
    "v1/underlay",
    "v1/verdict",
    "cluster/v1/log",
    "cluster/v1/peer",
    "cluster/v1/relay",
];

/// The message whose label map must be ordered, because resources are written to the log and hashed.
const WITH_LABELS: &str = ".sluice.v1.Resource";
/// The interface messages whose settings maps must be ordered, because they are printed and hashed for the audit log.
const WITH_SETTINGS: [&str; 2] = [".sluice.v1.Interface", ".sluice.v1.InterfaceSpec"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    let files: Vec<_> = FILES.iter().map(|name| format!("proto/sluice/{name}.proto")).collect();

    let descriptors = protox::compile(&files, ["proto"])?;
    let encoded = descriptors.encode_to_vec();
    fs::write(out.join("descriptors.bin"), &encoded)?;

    let mut config = tonic_prost_build::Config::new();
    // Type names let a message look up its descriptor.
    config.enable_type_names();
    tonic_prost_build::configure()
        .build_transport(true)
        .compile_well_known_types(true)
        .extern_path(".google.protobuf", "::pbjson_types")
        .bytes(".")
        // Ordered maps make equal states encode to equal bytes.
        .btree_map(".sluice.cluster")
        .btree_map(WITH_LABELS)
        .btree_map(WITH_SETTINGS[0])
        .btree_map(WITH_SETTINGS[1])
        .compile_fds_with_config(descriptors, config)?;
    pbjson_build::Builder::new()
        .register_descriptors(&encoded)?
        .btree_map([WITH_LABELS])
        .btree_map(WITH_SETTINGS)
        .ignore_unknown_fields()
        // Emit default values too, so that a script finds `difference` or `programmed` even when it is 0 or false.
        .emit_fields()
        .build(&[".sluice.v1"])?;
    let json = out.join("sluice.v1.serde.rs");
    let lines: Vec<String> = fs::read_to_string(&json)?.lines().map(open_enum).collect();
    fs::write(json, lines.join("\n"))?;
    Ok(())
}

/// Replaces the line with which a generated serializer refuses an unknown enum value; see `src/open_enum.rs`.
fn open_enum(line: &str) -> String {
    match line.rsplit_once(")))") {
        Some((call, rest)) if call.contains("\"Invalid variant {}\"") => {
            format!(".or_number::<S::Error>(){rest}")
        }
        _ => line.to_owned(),
    }
}
