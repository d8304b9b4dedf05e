"""Converts the convenient forms of arguments to those of the API."""

import json
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, TypeAlias, TypeVar

from .v1.resources_pb2 import ResourceKind

Kind: TypeAlias = "ResourceKind.ValueType | str"
Document: TypeAlias = str | bytes | Mapping[str, Any] | os.PathLike[str]
_Item = TypeVar("_Item")


def kind(given: Kind) -> "ResourceKind.ValueType":
    """Reads a kind as the CLI does: "vlanLinks", "vlan_link" and "vlans" are RESOURCE_KIND_VLAN_LINK."""
    if not isinstance(given, str):
        return given
    kinds = {_stem(name): value for name, value in ResourceKind.items() if value}
    try:
        return (kinds | {"vlan": kinds["vlanlink"]})[_stem(given)]
    except KeyError:
        raise ValueError(f"{given!r} is no kind of object: pass one of {', '.join(kinds)}") from None


def _stem(name: str) -> str:
    return "".join(filter(str.isalpha, name.lower())).removeprefix("resourcekind").removesuffix("s")


def document(given: Document) -> str:
    """The text of a site document."""
    if isinstance(given, os.PathLike):
        given = Path(given).read_bytes()
    if isinstance(given, Mapping):
        return json.dumps(dict(given))
    if isinstance(given, bytes):
        return given.decode(json.detect_encoding(given))
    if not isinstance(given, str):
        raise TypeError(f"the document is of type {type(given).__name__}: pass YAML or JSON text, a dict or a Path")
    return given


def several(given: Iterable[_Item] | str) -> list[_Item | str]:
    """Takes a string as one item, not as a list of characters."""
    if isinstance(given, str):
        return [given] if given else []
    return list(given)
