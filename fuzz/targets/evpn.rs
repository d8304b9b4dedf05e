//! Fuzz target for the EVPN adapter's parsers; see [`fuzz::evpn`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::evpn(input);
});
