"""A client of Sluice's gRPC API. The messages and the stubs of every service are in `sluice_client.v1`."""

from .client import Client, Step, vlan_link
from .errors import AlreadyExists, Conflict, Denied, Invalid, NoAnswer, NotFound, NotReady, Refused, SluiceError, Untrusted
from .watch import Change, Listing

__all__ = [
    "AlreadyExists", "Change", "Client", "Conflict", "Denied", "Invalid", "Listing", "NoAnswer", "NotFound", "NotReady",
    "Refused", "SluiceError", "Step", "Untrusted", "vlan_link",
]
