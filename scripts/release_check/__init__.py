"""The release check, which docs/develop/release-check.md describes."""
