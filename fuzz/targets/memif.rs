//! Fuzz target for memif control messages; see [`fuzz::memif`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::memif(input);
});
