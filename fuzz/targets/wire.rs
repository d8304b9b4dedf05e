//! Fuzz target for the wire format parsers; see [`fuzz::wire`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::wire(input));
