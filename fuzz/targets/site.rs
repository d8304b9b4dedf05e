//! Fuzz target for the site file parser; see [`fuzz::site`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::site(input);
});
