//! Fuzz target for signed messages, tokens and certificates; see [`fuzz::sealed`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::sealed(input);
});
