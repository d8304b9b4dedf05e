//! Finds libdpdk, compiles the shim and generates the bindings.

#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a build script reports to the person who builds by stopping"
)]

use std::{env, panic, path::PathBuf, process};

/// Allow-list of the functions that `rte-rs` calls. No other function gets a binding.
const FUNCTIONS: &[&str] = &[
    "fopencookie",
    "rte_dev_event_callback_register",
    "rte_eal_alarm_set",
    "rte_eal_get_runtime_dir",
    "rte_eal_hotplug_add",
    "rte_eal_hotplug_remove",
    "rte_eal_init",
    "rte_eth_allmulticast_enable",
    "rte_eth_dev_adjust_nb_rx_tx_desc",
    "rte_eth_dev_callback_register",
    "rte_eth_dev_close",
    "rte_eth_dev_configure",
    "rte_eth_dev_flow_ctrl_(get|set)",
    "rte_eth_dev_fw_version_get",
    "rte_eth_dev_get_port_by_name",
    "rte_eth_dev_info_get",
    "rte_eth_dev_rss_reta_update",
    "rte_eth_dev_rx_intr_ctl_q_get_fd",
    "rte_eth_dev_set_link_down",
    "rte_eth_dev_set_link_up",
    "rte_eth_dev_set_mtu",
    "rte_eth_dev_socket_id",
    "rte_eth_dev_start",
    "rte_eth_dev_stop",
    "rte_eth_fec_set",
    "rte_eth_macaddr_get",
    "rte_eth_promiscuous_disable",
    "rte_eth_promiscuous_enable",
    "rte_eth_dev_default_mac_addr_set",
    "rte_eth_rx_queue_setup",
    "rte_eth_speed_bitflag",
    "rte_eth_stats_get",
    "rte_eth_tx_queue_setup",
    "rte_eth_xstats_get",
    "rte_eth_xstats_get_names",
    "rte_get_tsc_hz",
    "rte_log_cur_msg_loglevel",
    "rte_log_set_global_level",
    "rte_log_set_level_pattern",
    "rte_mempool_avail_count",
    "rte_openlog_stream",
    "rte_pktmbuf_free_bulk",
    "rte_pktmbuf_pool_create",
    "rte_thread_register",
    "rte_thread_unregister",
    "rte_version",
    "rte_vhost_driver_(callback_register|disable_features|register|start|unregister)",
    "rte_vhost_(enable_guest_notification|enqueue_burst|get_ifname|get_vring_num)",
    "rte_vhost_get_negotiated_features",
    "rte_vhost_vring_stats_get(_names)?",
    "sluice_.*",
];

const VARIABLES: &[&str] = &[
    "rte_eth_fp_ops",
    "RTE_ETH_NAME_MAX_LEN",
    "RTE_LOG_(EMERG|ALERT|CRIT|ERR|WARNING|NOTICE|INFO|DEBUG)",
    "RTE_MAX_ETHPORTS",
    "RTE_PKTMBUF_HEADROOM",
    "SLUICE_.*",
];

/// The DPDK libraries that define the functions in `FUNCTIONS`. Drivers are not linked: the EAL loads them from its own
/// directory.
const LIBRARIES: &[&str] =
    &["rte_eal", "rte_ethdev", "rte_mempool", "rte_mbuf", "rte_net", "rte_vhost"];

/// Supported DPDK releases: the LTS releases whose drivers `rte-rs` was checked against.
const RELEASES: &[&str] = &["22.11", "23.11", "24.11", "25.11"];

/// Fails the build with a message that Cargo shows in place of this script's whole output.
fn missing(what: &str, debian: &str, fedora: &str) -> ! {
    println!("cargo::error=sluiced needs {what}. To install it:");
    println!("cargo::error=  Debian, Ubuntu: apt-get install {debian}");
    println!("cargo::error=  Fedora, RHEL:   dnf install {fedora}");
    println!("cargo::error=Or use the container image: see docs/setup/image.md");
    process::exit(0)
}

/// Finds libdpdk, and refuses a release that is not one of [`RELEASES`].
fn find_dpdk() -> pkg_config::Library {
    let dpdk =
        pkg_config::Config::new().cargo_metadata(false).probe("libdpdk").unwrap_or_else(|_| {
            let what = "libdpdk, but `pkg-config --cflags --libs libdpdk` fails";
            missing(
                what,
                "libdpdk-dev libpcap-dev pkg-config",
                "dpdk-devel libpcap-devel pkgconf-pkg-config",
            )
        });
    assert!(
        RELEASES.iter().any(|release| dpdk.version.starts_with(release)),
        "DPDK {} is not supported: install one of {}, or name its libdpdk.pc in PKG_CONFIG_PATH",
        dpdk.version,
        RELEASES.join(", ")
    );
    // Rebuild when an upgrade replaces DPDK. A package's files keep the time of its build, which may precede ours, so
    // only their folder shows the change.
    for path in &dpdk.include_paths {
        if path.join("rte_build_config.h").exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    println!("cargo::rerun-if-env-changed=PKG_CONFIG_PATH");
    dpdk
}

fn main() {
    for input in [
        "build.rs",
        "wrapper.h",
        "nic.h",
        "nic.c",
        "shim.h",
        "shim.c",
        "stash.c",
        "vhost.h",
        "vhost.c",
    ] {
        println!("cargo::rerun-if-changed={input}");
    }
    // `tests/missing_tools.rs` runs this script.
    let script = env::current_exe().expect("a running program has a path");
    println!("cargo::rustc-env=BUILD_SCRIPT={}", script.display());
    // Without libclang, bindgen panics and returns no error.
    if panic::catch_unwind(bindgen::clang_version).is_err() {
        missing("libclang to build", "clang libclang-dev", "clang clang-devel");
    }
    let dpdk = find_dpdk();
    // DPDK's headers need these compiler flags, which the `pkg_config` crate does not report.
    let machine = ["-include", "rte_config.h", "-march=corei7", "-mrtm"];

    let mut shim = cc::Build::new();
    shim.files(["nic.c", "shim.c", "stash.c", "vhost.c"])
        .includes(&dpdk.include_paths)
        .warnings(true)
        .flag_if_supported("-std=gnu11");
    for flag in machine {
        shim.flag(flag);
    }
    shim.compile("sluice_dpdk_shim");

    for path in &dpdk.link_paths {
        println!("cargo::rustc-link-search=native={}", path.display());
    }
    for library in LIBRARIES {
        println!("cargo::rustc-link-lib=dylib={library}");
    }
    // `librte_log` is a separate library since DPDK 23.11; before, it is part of the EAL.
    if dpdk.libs.iter().any(|library| library == "rte_log") {
        println!("cargo::rustc-link-lib=dylib=rte_log");
    }

    let mut bindings = bindgen::Builder::default()
        .header("wrapper.h")
        .clang_args(dpdk.include_paths.iter().map(|path| format!("-I{}", path.display())))
        .clang_args(machine)
        .use_core()
        .default_enum_style(bindgen::EnumVariation::ModuleConsts)
        .layout_tests(true)
        .derive_debug(false)
        .generate_comments(false)
        // Thread-local variables cannot be bound; packed wire formats have bit-fields that
        // bindgen cannot align.
        .blocklist_item("per_lcore_.*")
        .blocklist_type("rte_mbuf(_.*)?")
        .raw_line("use crate::rte_mbuf;")
        .opaque_type("rte_arp_hdr")
        .opaque_type("rte_arp_ipv4")
        .opaque_type("rte_gtp_psc_generic_hdr")
        .opaque_type("rte_l2tpv2_combined_msg_hdr");
    for function in FUNCTIONS {
        bindings = bindings.allowlist_function(function);
    }
    for variable in VARIABLES {
        bindings = bindings.allowlist_var(variable);
    }
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    bindings
        .generate()
        .expect("cannot parse DPDK's headers: install the package clang")
        .write_to_file(out.join("bindings.rs"))
        .expect("OUT_DIR is writable");
}
