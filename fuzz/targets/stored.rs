//! Fuzz target for the audit log and the store; see [`fuzz::stored`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::stored(input);
});
