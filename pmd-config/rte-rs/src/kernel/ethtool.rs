//! `SIOCETHTOOL` requests to an interface's kernel driver (`linux/ethtool.h`).

use super::KernelInterface;
use crate::errno::Errno;

const GSTRINGS: u32 = 0x1b;
const GFEATURES: u32 = 0x3a;
const SFEATURES: u32 = 0x3b;
const GCHANNELS: u32 = 0x3c;
const FEATURE_NAMES: u32 = 4;
/// Length of a feature name in 32-bit words.
const NAME_WORDS: usize = 8;

/// The features that take the outer tag off a received frame: an 802.1Q tag, and an 802.1ad tag.
const STRIPPING: [&str; 2] = ["rx-vlan-hw-parse", "rx-vlan-stag-hw-parse"];

impl KernelInterface {
    /// Sends an ethtool command that starts with the words `head`, and returns the `rest` words that follow.
    ///
    /// # Safety
    /// The command's structure must fit into `head.len() + rest` 32-bit words.
    unsafe fn ethtool(&self, head: &[u32], rest: usize) -> Result<Vec<u32>, Errno> {
        let mut words = [head, &vec![0; rest]].concat();
        let mut request = self.request()?;
        request.ifr_ifru.ifru_data = words.as_mut_ptr().cast();
        self.ioctl(libc::SIOCETHTOOL, &mut request)?;
        Ok(words.split_off(head.len()))
    }

    /// Returns the number of receive queues, and how many of them can also transmit. Both are 1 if the driver does not
    /// report channels.
    pub(crate) fn channels(&self) -> (u32, u32) {
        // SAFETY: `ethtool_channels` has nine words.
        match unsafe { self.ethtool(&[GCHANNELS], 8) }.as_deref() {
            Ok(&[.., rx, tx, _, combined]) => {
                ((combined + rx).max(1), (combined + rx.min(tx)).max(1))
            }
            _ => (1, 1),
        }
    }

    /// Returns the number of 32-feature blocks, and the feature indexes of [`STRIPPING`].
    fn stripping_features(&self) -> Result<(u32, [Option<usize>; 2]), Errno> {
        // SAFETY: `ethtool_gfeatures` with room for no block has two words.
        let blocks = unsafe { self.ethtool(&[GFEATURES], 1) }?[0];
        let room = blocks as usize * 32 * NAME_WORDS;
        // SAFETY: `ethtool_gstrings` has three words and a name for each feature.
        let names = unsafe { self.ethtool(&[GSTRINGS, FEATURE_NAMES, 0], room) }?;
        let number = |wanted: &str| {
            names.chunks(NAME_WORDS).position(|name| {
                let bytes = name.iter().flat_map(|word| word.to_ne_bytes());
                bytes.take_while(|byte| *byte != 0).eq(wanted.bytes())
            })
        };
        Ok((blocks, STRIPPING.map(number)))
    }

    /// Returns whether each feature of [`STRIPPING`] is on.
    pub(crate) fn tag_stripping(&self) -> Result<[bool; 2], Errno> {
        let (blocks, features) = self.stripping_features()?;
        // SAFETY: a block has four words: available, requested, active, never changed.
        let words = unsafe { self.ethtool(&[GFEATURES, blocks], 4 * blocks as usize) }?;
        Ok(features
            .map(|number| number.is_some_and(|at| words[at / 32 * 4 + 2] >> (at % 32) & 1 != 0)))
    }

    /// Sets both tag-stripping features in one request, as some drivers require.
    pub(crate) fn set_tag_stripping(&self, wanted: [bool; 2]) -> Result<(), Errno> {
        if self.tag_stripping()? == wanted {
            return Ok(());
        }
        let (blocks, features) = self.stripping_features()?;
        let mut words = vec![0; 2 * blocks as usize];
        for (number, is_on) in features.into_iter().zip(wanted) {
            let Some(at) = number else { continue };
            words[at / 32 * 2] |= 1 << (at % 32);
            words[at / 32 * 2 + 1] |= u32::from(is_on) << (at % 32);
        }
        // SAFETY: a block of `ethtool_sfeatures` has two words: valid, requested.
        unsafe { self.ethtool(&[&[SFEATURES, blocks], &words[..]].concat(), 0) }?;
        // The kernel reports no error for a fixed feature, so read the state back.
        if self.tag_stripping()? == wanted { Ok(()) } else { Err(Errno::NOT_SUPPORTED) }
    }
}
