//! Fuzz target for the OVSDB client; see [`fuzz::ovsdb`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::ovsdb(input);
});
