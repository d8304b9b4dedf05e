//! Fuzz target for the REST API; see [`fuzz::Rest`].
#![no_main]

use std::sync::LazyLock;

static SERVER: LazyLock<fuzz::Rest> = LazyLock::new(fuzz::Rest::start);

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    SERVER.request(input);
});
