"""tshark as a second opinion on captured octets."""

from ..netns import run
from ..wire import PROBES

# Debian 13's tshark prints a flag as a word, and Debian 12's as a digit.
_FLAGS = {"False": "0", "True": "1"}


def tshark_fields(path, *fields):
    """One row for each frame of a capture but the gateways' probes and LLDP, with the text of these fields; checksums are
    verified."""
    options = ["-o", "ip.check_checksum:TRUE", "-o", "udp.check_checksum:TRUE"]
    options += [word for field in fields for word in ("-e", field)]
    done = run("tshark", "-n", "-r", path, "-Y", f"!(eth.dst == {PROBES} || lldp)", "-T", "fields", "-E", "separator=\t", *options)
    return [[_FLAGS.get(text, text) for text in line.split("\t")] for line in done.stdout.splitlines()]
