"""Generates the package `sluice_client.v1` from the API's .proto files.

usage: python stubs.py FOLDER
"""

import os
import re
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

_HERE = Path(__file__).parent
# protoc names Python packages after the .proto files' folders, and the name `sluice` belongs to another project on PyPI.
_IMPORT = re.compile(r"^from sluice\.v1 import|(?<=DESCRIPTOR, ')sluice\.v1\.", re.MULTILINE)


def generate(folder: Path) -> Path:
    """Writes the package below `folder`, and returns its path."""
    # A source distribution has its own copy.
    root = _HERE / "proto" if (_HERE / "proto").is_dir() else _HERE.parent / "proto" / "proto"
    package = folder / "sluice_client" / "v1"
    package.mkdir(parents=True, exist_ok=True)
    # protoc looks for its plugins in PATH, which lacks a virtual environment that is not activated.
    path = os.pathsep.join([*os.get_exec_path(), sysconfig.get_path("scripts")])
    with tempfile.TemporaryDirectory() as output:
        outputs = [f"--{kind}{output}" for kind in ("python_out=", "grpc_python_out=", "mypy_out=quiet:", "mypy_grpc_out=quiet:")]
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"--proto_path={root}", *outputs,
                        *sorted(root.glob("sluice/v1/*.proto"))], check=True, env=os.environ | {"PATH": path})
        for file in Path(output, "sluice", "v1").iterdir():
            text = _IMPORT.sub(lambda found: found[0].replace("sluice", "sluice_client"), file.read_text("utf-8"))
            (package / file.name).write_text(text, "utf-8")
    (package / "__init__.py").write_text('"""The messages and stubs of `sluice.v1`."""\n')
    return package


if __name__ == "__main__":
    generate(Path(sys.argv[1]))
