"""What an orchestrator does: thousands of links, many at once, through every member, with repetition."""

import collections
import importlib.util
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from ..netns import inside, wait_until
from ..parts import Part, Tier, Weight
from .trio import NAMES, Trio

PART = Part(weight=Weight.HEAVY, tier=Tier.CI)
LINKS = int(os.environ.get("SLUICE_LAB_LINKS", "120"))  # all 4094 take minutes: ./scripts/soak links
THREADS = 16
REPEATED = 5  # every so many requests are sent a second time with the same id, to another member
CONTENDED = 7  # every so many VLANs a second client wants for another bridge

_GUIDE = os.path.join(os.path.dirname(__file__), *[os.pardir] * 3, "docs", "integrate", "provision.py")


def client_module():
    """The client of the guide."""
    spec = importlib.util.spec_from_file_location("provision", os.path.normpath(_GUIDE))
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


class _Pool:
    """Clients of the guide, one for each thread, each beginning with another member."""

    def __init__(self, trio):
        self.module = client_module()
        self._trio = trio
        self._files = trio.certificate("orchestrator", "provisioner")
        self._local = threading.local()
        self._count = 0
        self._lock = threading.Lock()
        self.clients = []

    def client(self):
        """This thread's client."""
        if not hasattr(self._local, "client"):
            with self._lock:
                self._count += 1
                turn = self._count % len(NAMES)
            names = NAMES[turn:] + NAMES[:turn]
            client = self.module.Sluice([self._trio.endpoint(name) for name in names], *self._files,
                                        patience=120.0, timeout=60.0)
            # The sockets of this thread live where the members are reached.
            self._local.inside = inside(self._trio.spaces[NAMES[0]])
            self._local.inside.__enter__()
            self._local.client = client
            with self._lock:
                self.clients.append(client)
        return self._local.client


def run(report):
    report.title(f"An orchestrator: {LINKS} links, {THREADS} at once, over three members")
    with Trio(report) as trio:
        trio.any().apply("bridges:\n" + "".join(
            f"  - {{name: b-{vid}}}\n" for vid in range(1, LINKS + 1)) + "".join(
            f"  - {{name: c-{vid}}}\n" for vid in _contended()))
        trio.settle()
        _links(report, trio)


def _contended():
    return range(CONTENDED, LINKS + 1, CONTENDED)


def _links(report, trio):
    pool = _Pool(trio)
    won, lost, wrong = [], [], []

    def attempt(number, what, request_id):
        """One client's request; some are repeated through the next member with the same id."""
        client = pool.client()
        try:
            first = what(client, request_id)
            won.append((number, request_id))
            if number % REPEATED == 0:
                client.close()
                again = what(client, request_id)
                if again["revision"] != first["revision"]:
                    wrong.append((number, first["revision"], again["revision"]))
        except pool.module.Refused as refused:
            lost.append((number, request_id, refused.reason))
        except pool.module.NoAnswer as silent:
            wrong.append((number, str(silent)))

    def linking(vid, bridge):
        return lambda: attempt(vid, lambda client, request_id: client.link(
            "gw", vid, bridge, request_id), f"link-{vid}-{bridge}")

    jobs = [linking(vid, f"b-{vid}") for vid in range(1, LINKS + 1)]
    contended = _contended()
    jobs += [linking(vid, f"c-{vid}") for vid in contended]
    random.Random(7).shuffle(jobs)
    seconds = _all(jobs)
    linked = {vid for vid, _ in won}
    report.check(f"{LINKS} links are made in {seconds:.0f} s, {LINKS / seconds:.0f} a second",
                 len(linked) == LINKS and not wrong,
                 (len(linked), wrong[:5], lost[:5]))
    report.check(f"{len(contended)} VLANs were wanted for two bridges: each has one, and the other client "
                 "was told", len(won) == LINKS and len(lost) == len(contended)
                 and all(reason for _, _, reason in lost), (len(won), len(lost), lost[:5]))
    made = _applied(trio, pool, "link-")
    report.check(f"each of the {LINKS} that were told so is in the history exactly once, though every "
                 f"{REPEATED}th was sent twice, and nobody else",
                 set(made) == {request_id for _, request_id in won} and set(made.values()) == {1},
                 (len(made), made.most_common(3)))
    _everywhere(report, trio, LINKS)

    won.clear()
    lost.clear()
    jobs = [lambda vid=vid: attempt(vid, lambda client, request_id: client.unlink(
        "gw", vid, request_id), f"unlink-{vid}") for vid in range(1, LINKS + 1)]
    random.Random(8).shuffle(jobs)
    seconds = _all(jobs)
    removed = _applied(trio, pool, "unlink-")
    report.check(f"all are removed in {seconds:.0f} s, each once", len(won) == LINKS and not lost
                 and not wrong and len(removed) == LINKS and set(removed.values()) == {1},
                 (len(won), lost[:5], wrong[:5], len(removed), removed.most_common(3)))
    _everywhere(report, trio, 0)
    repeated = sum(client.repeated for client in pool.clients)
    report.say(f"Requests that had to be asked again, because a member had no answer: {repeated}.")


def _all(jobs):
    started = time.monotonic()
    with ThreadPoolExecutor(THREADS) as pool:
        for done in [pool.submit(job) for job in jobs]:
            done.result()
    return time.monotonic() - started


def _applied(trio, pool, prefix):
    """{request id: how often the history has it}, of the ids that begin so."""
    trio.hashes_equal(60)
    return collections.Counter(
        record["requestId"] for record in pool.client().revisions()
        if record.get("requestId", "").startswith(prefix))


def _everywhere(report, trio, count):
    def there():
        return {gateway.name: len(gateway.read("vlanLinks", check=False)
                                  .get("resources", [])) for gateway in trio}
    done = trio.any().wait_programmed(60)
    same = wait_until(lambda: set(there().values()) == {count}, 60, 0.5)
    report.check(f"every member has {count} links and runs them", same and done.returncode == 0,
                 (there(), done.stderr))
    report.check("and the same state", trio.hashes_equal(60))
