//! See [`fuzz::sealed`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::sealed(input);
});
