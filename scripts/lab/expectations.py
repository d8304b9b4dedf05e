"""What the value of a probe is expected to be, for `Report.eventually`."""

from collections.abc import Callable, Container, Iterable, Mapping

# Reason, object and message, as `Gateway.conditions` lists them.
Condition = tuple[str, str, str]


def equals(wanted: object) -> Callable[[object], bool]:
    return lambda seen: seen == wanted


def contains(wanted: object) -> Callable[[Container[object]], bool]:
    return lambda seen: wanted in seen


def is_empty(seen: object) -> bool:
    return not seen


def has(reason: str, words: str = "") -> Callable[[Iterable[Condition]], bool]:
    """Some condition has this reason, and these words in its object or message."""
    return lambda seen: any(found == reason and words in f"{subject} {message}" for found, subject, message in seen)


def lacks(*reasons: str) -> Callable[[Iterable[Condition]], bool]:
    return lambda seen: all(found not in reasons for found, _, _ in seen)


def is_balanced(accounting: Mapping[str, int]) -> bool:
    """Of `Gateway.accounting`, which is all zeros if the daemon does not answer."""
    return accounting["received"] > 0 and accounting["difference"] == 0
