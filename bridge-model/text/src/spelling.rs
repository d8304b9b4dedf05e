//! Parses the usual spellings of keywords, booleans and numbers, for files, command-line arguments and the REST API.

/// Whether `text` is `keyword`, ignoring letter case, spaces, `-` and `_`.
pub fn is_keyword(text: &str, keyword: &str) -> bool {
    fn letters(text: &str) -> impl Iterator<Item = u8> {
        let significant = |byte: &u8| !matches!(byte, b'-' | b'_' | b' ');
        text.bytes().filter(significant).map(|byte| byte.to_ascii_lowercase())
    }
    let text = text.trim();
    !text.starts_with('-') && letters(text).eq(letters(keyword))
}

/// Reads `true`, `yes`, `on`, `enabled`, `1` and their opposites, in any letter case.
pub fn parse_bool(text: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 7]| words.iter().any(|word| is_keyword(text, word));
    if is_one_of(["true", "yes", "y", "on", "enabled", "enable", "1"]) {
        Some(true)
    } else if is_one_of(["false", "no", "n", "off", "disabled", "disable", "0"]) {
        Some(false)
    } else {
        None
    }
}

/// Reads a whole number: `5001`, `0x1389`, `10_000`, or as tools print floats, `5001.0` and `1e+06`.
///
/// Leading zeros do not make it octal. `1.000` and `1,000` are refused: they mean one in some countries and
/// a thousand in others.
pub fn parse_number(text: &str) -> Option<u64> {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    if let Some(hex) = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        return u64::from_str_radix(hex, 16).ok().filter(|_| !hex.starts_with('+'));
    }
    let (decimal, scale) = match text.split_once(['e', 'E']) {
        Some((decimal, exponent)) => (decimal, 10_u64.checked_pow(exponent.parse().ok()?)?),
        None if text.split_once('.').is_some_and(|(_, fraction)| fraction.len() > 2) => {
            return None;
        }
        None => (text, 1),
    };
    let number = Decimal::parse(decimal)?;
    number.is_whole_times(scale).then(|| number.times(scale)?.try_into().ok()).flatten()
}

/// Maximum length of a decimal in bytes, more digits than 128 bits can hold.
const DECIMAL_BYTES_MAX: usize = 64;

/// A decimal number without a sign, held exactly: `1.5`, `.5`, `10_000`.
#[derive(Clone, Copy, Debug)]
pub struct Decimal {
    numerator: u128,
    denominator: u128,
}

impl Decimal {
    /// Parses a decimal. Returns `None` unless `text` is digits with at most one point, and `_` only after a digit.
    pub fn parse(text: &str) -> Option<Self> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        if whole.starts_with('_')
            || !(1..=DECIMAL_BYTES_MAX).contains(&(whole.len() + fraction.len()))
        {
            return None;
        }
        let mut digits = whole.chars().filter(|c| *c != '_').chain(fraction.chars());
        let numerator = digits.try_fold(0_u128, |sum, digit| {
            sum.checked_mul(10)?.checked_add(digit.to_digit(10)?.into())
        })?;
        let denominator = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
        Some(Self { numerator, denominator })
    }

    /// The product with `unit`, rounded down; `None` on overflow.
    pub fn times(self, unit: u64) -> Option<u128> {
        Some(self.numerator.checked_mul(unit.into())? / self.denominator)
    }

    fn is_whole_times(self, unit: u64) -> bool {
        let product = self.numerator.checked_mul(unit.into());
        product.is_some_and(|product| product.is_multiple_of(self.denominator))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyword_ignores_case_and_separators() {
        for text in ["stp-transparent", "STP_TRANSPARENT", "stpTransparent", " Stp transparent "] {
            assert!(is_keyword(text, "stp-transparent"), "{text}");
        }
        for text in ["", "stp", "stp-transparent2", "-stp-transparent"] {
            assert!(!is_keyword(text, "stp-transparent"), "{text}");
        }
    }

    #[test]
    fn common_boolean_spellings_are_parsed() {
        for (yes, no) in [("True", "FALSE"), ("yes", "No"), ("ON", "off"), ("Enabled", "0")] {
            assert_eq!((parse_bool(yes), parse_bool(no)), (Some(true), Some(false)));
        }
        for text in ["", "maybe", "2", "-1", "none"] {
            assert_eq!(parse_bool(text), None, "{text}");
        }
    }

    #[test]
    fn a_number_is_read_only_if_it_is_whole_and_unambiguous() {
        for text in
            ["5000", "05000", "+5000", "0x1388", "0X1388", "5_000", "5000.0", "5e+03", ".5E4"]
        {
            assert_eq!(parse_number(text), Some(5000), "{text}");
        }
        assert_eq!(parse_number("18446744073709551615"), Some(u64::MAX));
        for text in [
            "",
            ".",
            "-1",
            "1.5",
            "5.000",
            "5,000",
            "1e-1",
            "1e99",
            "0x",
            "0x+1",
            "_1",
            "18446744073709551616",
        ] {
            assert_eq!(parse_number(text), None, "{text}");
        }
    }
}
