//! Fuzz target for segmentation offload; see [`fuzz::offload`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::offload(input);
});
