//! Fuzz target for the HTTP/2 `:authority` filter; see [`fuzz::authority`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::authority(input);
});
