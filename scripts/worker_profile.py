"""Shows where the worker's time goes in cases of `./scripts/bench gateway`, under a continuous stream.

A sample counts for the innermost inlined source file that belongs to a stage.
"""

import argparse
import collections
import json
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

LOOKUPS, REST = "MAC lookups", "poll loop, kernel and the rest"
# The first match counts. Helpers such as the mbuf accessors are in no stage, and so count for their callers.
STAGES = {
    "DPDK's driver and pool": r"librte_|dpdk-sys/",
    "memif driver and mbufs": r"rte-rs/src/(memif/|mempool|queue)",
    "parse and classify": r"pipeline/parse/",
    "check and strip tunnel headers": r"pipeline/decap/",
    "UDP checksums": r"checksum|pipeline/payloads",
    LOOKUPS: r"fwd/src/mac/|pipeline/lookup/",
    "filter of MLAG copies": r"pipeline/mlag|fwd/src/duplicates",
    "flow hash, route and tunnel headers": r"pipeline/encap/",
    "VLAN tags": r"pipeline/rewrite/",
    "egress and counters": r"pipeline/(egress|backlog)/",
}
# The end of each run counts. Before it, the worker idles and learns.
SECONDS = 0.8
CPU = 1
RECORD = ("perf", "record", "--quiet", "--no-buildid", "--event=cpu-clock")
_SAMPLE = re.compile(r"^\s*(\d+)\s+([\d.]+):\s+[0-9a-f]+ (\S+) \((.*)\)$", re.MULTILINE)


class Sample(NamedTuple):
    thread: int
    time: float
    stage: str
    file: str


def attribute(thread: int, time: float, files: Sequence[str]) -> Sample:
    """`files` are those of the inlined functions at one address, innermost first."""
    for file in files:
        for stage, pattern in STAGES.items():
            if re.search(pattern, file):
                return Sample(thread, time, stage, file)
    return Sample(thread, time, REST, files[-1])


def under_load(samples: Sequence[Sample]) -> list[Sample]:
    """The worker's samples in the stream's last `SECONDS`. An idle worker looks up no MAC."""
    lookups = [sample for sample in samples if sample.stage == LOOKUPS]
    # A few lookups of control frames may follow the stream.
    end = lookups[len(lookups) * 99 // 100].time
    worker = statistics.mode(sample.thread for sample in lookups)
    return [sample for sample in samples if sample.thread == worker and end - SECONDS <= sample.time <= end]


def table(heading: str, rows: Iterable[str], cases: Mapping[str, collections.Counter[str]]) -> str:
    """Percentages in Markdown. A row that rounds to zero in every case is left out."""
    lines = [f"| {heading} | " + " | ".join(f"`{case}`" for case in cases) + " |", "|---|" + "---:|" * len(cases)]
    for row in rows:
        shares = [round(100 * counts[row] / counts.total()) for counts in cases.values()]
        if any(shares):
            lines.append(f"| {row} | " + " | ".join(str(share or "") for share in shares) + " |")
    return "\n".join(lines)


def _run(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stdout}{done.stderr}error: {command[0]} has failed")
    return done.stdout


def _source_files(program: Path, places: set[str]) -> dict[str, list[str]]:
    """The source files at places such as `symbol+0x1f`. perf can name them too, but starts a lookup for each sample."""
    listed = _run("llvm-nm", "--defined-only", program)
    symbols = {name: int(address, 16) for address, name in re.findall(r"^(\w+) [tT] (.*)$", listed, re.MULTILINE)}
    addresses = {place: hex(symbols[symbol] + int(offset, 16))
                 for place in places for symbol, _, offset in [place.rpartition("+")] if symbol in symbols}
    found = _run("llvm-symbolizer", f"--obj={program}", "--relativenames", "--output-style=JSON",
                 stdin="".join(f"{address}\n" for address in addresses.values()))
    return {place: [frame["FileName"] for frame in json.loads(line)["Symbol"]]
            for place, line in zip(addresses, found.splitlines(), strict=True)}


def read_samples(data: Path, sluiced: Path, *selection: str) -> list[Sample]:
    """Reads what `RECORD` has written. `selection` has options of `perf script`."""
    lines = _SAMPLE.findall(_run("perf", "script", f"--input={data}", *selection, "--no-demangle",
                                 "--fields=tid,time,ip,sym,symoff,dso"))
    files = _source_files(sluiced, {place for _, _, place, program in lines if program == str(sluiced)})
    samples = [attribute(int(thread), float(time), files.get(place, [program])) for thread, time, place, program in lines]
    if all(sample.stage != LOOKUPS for sample in samples):
        sys.exit("error: no sample is in a MAC lookup: SLUICED must be a release build that is not stripped")
    return samples


def _record(case: str, sluiced: Path, tools: Path) -> list[Sample]:
    with tempfile.TemporaryDirectory() as folder:
        data = Path(folder, "perf.data")
        # With one CPU, perf would miss the mappings of a daemon that starts on another.
        said = _run(*RECORD, "--all-cpus", f"--output={data}", "--",
                    tools / "sluice-perf", "all", "--rows=P15,P16,P17,P19", f"--cases={case}", "--devices=sluice", "--rounds=1",
                    "--continuous", f"--device-cpu={CPU}", f"--folder={folder}", f"--sluiced={sluiced}",
                    f"--generator={tools / 'sluice-loadgen'}")
        samples = read_samples(data, sluiced, f"--cpu={CPU}")
    if "generator-limited" in said:
        print(f"{case}: the generator was the limit, so the shares include empty polls", file=sys.stderr)
    return under_load(samples)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./scripts/bench profile", description=__doc__)
    parser.add_argument("cases", nargs="+", metavar="CASE", help="such as main or decap-50")
    parser.add_argument("--files", action="store_true", help="a row for each source file instead of each stage")
    for given_by_script in ("--sluiced", "--tools"):
        parser.add_argument(given_by_script, type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    cases = {case: collections.Counter(sample.file if options.files else sample.stage
                                       for sample in _record(case, options.sluiced.resolve(), options.tools))
             for case in options.cases}
    if options.files:
        print(table("file", sorted({file for counts in cases.values() for file in counts}), cases))
    else:
        print(table("stage", [*STAGES, REST], cases))


if __name__ == "__main__":
    main()
