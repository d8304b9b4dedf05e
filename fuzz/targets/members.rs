//! Fuzz target for messages between cluster members; see [`fuzz::members`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::members(input);
});
