//! The phrases of DPDK's log that this crate reacts to, and whether the DPDK in use still has them.
//!
//! DPDK promises nothing about its log. So each phrase names the library that prints it, and a test
//! looks for it in that library's file.

/// A part of a line of DPDK's log. Letter case does not count, nor does what stands around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Phrase {
    /// Without `.so` and version.
    library: &'static str,
    text: &'static str,
}

impl Phrase {
    pub(crate) const fn new(library: &'static str, text: &'static str) -> Self {
        Self { library, text }
    }

    pub(crate) fn is_in(self, octets: impl AsRef<[u8]>) -> bool {
        let text = self.text.as_bytes();
        octets.as_ref().windows(text.len()).any(|window| window.eq_ignore_ascii_case(text))
    }

    /// Whether its library can print it; `None` if that is not loaded or cannot be read.
    #[cfg(test)]
    pub(crate) fn is_printed(self) -> Option<bool> {
        let maps = std::fs::read_to_string("/proc/self/maps").ok()?;
        let name = format!("/{}.so", self.library);
        let mapping = maps.lines().find(|mapping| mapping.contains(&name))?;
        let path = mapping.get(mapping.find('/')?..)?;
        Some(self.is_in(std::fs::read(path).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phrase_is_looked_for_in_the_library_that_is_loaded() {
        let is_printed = |library, text| Phrase::new(library, text).is_printed();
        assert_eq!(is_printed("libc", "permission denied"), Some(true));
        assert_eq!(is_printed("libc", "no library says this"), Some(false));
        assert_eq!(is_printed("libnothing", "permission denied"), None);
    }
}
