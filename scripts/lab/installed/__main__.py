"""python3 -m lab.installed debs FIRST SECOND | programs FOLDER | image NAME"""

import signal
import sys
from pathlib import Path

from ..netns import Lab, LabError
from ..report import Report
from . import debs, image, programs


def main(arguments: list[str]) -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    report = Report()
    try:
        with Lab() as lab:
            match arguments:
                case ["debs", first, second]:
                    debs.test(report, lab, debs.Packages(Path(first)), debs.Packages(Path(second)))
                case ["programs", folder]:
                    programs.test(report, lab, Path(folder))
                case ["image", name]:
                    image.test(report, lab, name)
                case _:
                    raise LabError(f"usage: {__doc__}")
    except LabError as error:
        report.check("the test runs to its end", False, error)
    return int(report.close())


sys.exit(main(sys.argv[1:]))
