//! The build script names the packages to install when a library is missing.

use std::process::Command;

#[test]
fn build_script_names_the_packages_for_what_is_missing() {
    for (search_path, missing) in [("PKG_CONFIG_LIBDIR", "libdpdk"), ("LIBCLANG_PATH", "libclang")]
    {
        let mut script = Command::new(env!("BUILD_SCRIPT"));
        script.env(search_path, "/nonexistent").env_remove("PKG_CONFIG_PATH");

        let output = script.output().unwrap();

        let said = String::from_utf8_lossy(&output.stdout);
        assert!(said.contains(&format!("cargo::error=sluiced needs {missing}")), "{output:?}");
        assert!(said.contains("apt-get install") && said.contains("dnf install"), "{said}");
    }
}
