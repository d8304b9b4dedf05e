//! Fuzz target for the node file parser; see [`fuzz::node`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::node(input);
});
