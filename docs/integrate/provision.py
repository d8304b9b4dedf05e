"""A client of Sluice's REST API with what every orchestrator needs: several members to ask, and
repetition that never makes a change twice.

Needs nothing but Python 3.9. Use it as a module, or from a shell:

    provision.py --endpoints 10.254.0.1:7443,10.254.0.2:7443 --ca ca.crt --cert me.crt --key me.key \\
        link gw/100 web

Every change has a request id. When no answer comes, or a member says that there is no leader, the same
request goes to the next member with the same id: a change that was made already is not made again, and
the answer is the one that was lost.
"""

import argparse
import http.client
import itertools
import json
import ssl
import sys
import time
import urllib.parse
import uuid


class Refused(Exception):
    """The answer is no, and asking again would not help."""

    def __init__(self, code, error):
        details = error.get("details", [])
        self.code = code
        self.status = error.get("status", "")
        self.reason = next((detail["reason"] for detail in details if "reason" in detail), "")
        self.metadata = next((detail["metadata"] for detail in details if "metadata" in detail), {})
        super().__init__(f"{self.reason or self.status}: {error.get('message', '')}")


class NoAnswer(Exception):
    """No member gave an answer in time. What was asked for may be done or not."""


class Sluice:
    """One client, for one thread: it keeps its connection."""

    # Codes of HTTP after which the same request is worth repeating: busy, no leader, too late.
    AGAIN = (429, 503, 504)

    def __init__(self, endpoints, ca, cert=None, key=None, token=None, patience=60.0, timeout=15.0):
        """`endpoints` is a list of "host:port"; a certificate or a token says who we are."""
        self.context = ssl.create_default_context(cafile=ca)
        self.context.minimum_version = ssl.TLSVersion.TLSv1_3
        if cert:
            self.context.load_cert_chain(cert, key)
        self.headers = {"Content-Type": "application/json"}
        if token:
            self.headers["Authorization"] = f"Bearer {token}"
        self.members = itertools.cycle(endpoints)
        self.patience, self.timeout = patience, timeout
        self.connection = None
        self.repeated = 0  # how often something had to be asked again

    def close(self):
        """Ends the connection; the next request makes another one, to the next member."""
        if self.connection is not None:
            self.connection.close()
            self.connection = None

    def call(self, method, path, body=None, **query):
        """One request; it is repeated until there is an answer."""
        if method != "GET":
            query.setdefault("requestId", str(uuid.uuid4()))
        query = {name: value for name, value in query.items() if value is not None}
        target = path + ("?" + urllib.parse.urlencode(query) if query else "")
        data = json.dumps(body) if body is not None else None
        deadline, pause = time.monotonic() + self.patience, 0.05
        while True:
            try:
                return self._once(method, target, data)
            except (OSError, http.client.HTTPException) as error:
                why = error
            except Refused as refused:
                if refused.code not in self.AGAIN:
                    raise
                why = refused
            self.close()
            if time.monotonic() + pause > deadline:
                raise NoAnswer(f"{method} {path}: no answer in {self.patience:.0f} s; last: {why}")
            self.repeated += 1
            time.sleep(pause)
            pause = min(2 * pause, 1.0)

    def _once(self, method, target, data):
        if self.connection is None:
            host, _, port = next(self.members).rpartition(":")
            self.connection = http.client.HTTPSConnection(host, int(port), timeout=self.timeout,
                                                          context=self.context)
        self.connection.request(method, target, data, self.headers)
        response = self.connection.getresponse()
        text = response.read()
        if response.status < 300:
            return json.loads(text)
        try:
            error = json.loads(text)["error"]
        except (ValueError, KeyError):
            error = {"message": text.decode(errors="replace")}
        raise Refused(response.status, error)

    def get(self, name):
        """An object by its resource name, such as `vlanLinks/gw/100`."""
        return self.call("GET", f"/v1/{name}")

    def list(self, collection):
        """Every object of a kind."""
        token = None
        while True:
            page = self.call("GET", f"/v1/{collection}", pageSize=1000, pageToken=token)
            yield from page.get("resources", [])
            token = page.get("nextPageToken")
            if not token:
                return

    def revisions(self):
        """The changes of the site, newest first: who, when, what, and the id of the request."""
        token = None
        while True:
            page = self.call("GET", "/v1/revisions", pageSize=1000, pageToken=token)
            yield from page.get("revisions", [])
            token = page.get("nextPageToken")
            if not token:
                return

    def create(self, name, spec, request_id=None):
        """Makes an object; `spec` is `{"vlanLink": {...}}` and the like."""
        collection = name.partition("/")[0]
        return self.call("POST", f"/v1/{collection}", {"name": name, **spec},
                         requestId=request_id or str(uuid.uuid4()))

    def delete(self, name, request_id=None):
        """Removes an object."""
        return self.call("DELETE", f"/v1/{name}", requestId=request_id or str(uuid.uuid4()))

    def link(self, gateway_bridge, vid, bridge, request_id=None):
        """Links a VLAN to a bridge."""
        spec = {"vlanLink": {"gatewayBridge": gateway_bridge, "vid": vid, "bridge": bridge}}
        return self.create(f"vlanLinks/{gateway_bridge}/{vid}", spec, request_id)

    def unlink(self, gateway_bridge, vid, request_id=None):
        """Undoes `link`."""
        return self.delete(f"vlanLinks/{gateway_bridge}/{vid}", request_id)


def _link(text):
    """`gw/100` as ("gw", 100)."""
    gateway_bridge, _, vid = text.rpartition("/")
    if not gateway_bridge or not vid.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r}: expected GATEWAY_BRIDGE/VID, such as gw/100")
    return gateway_bridge, int(vid)


def main():
    parser = argparse.ArgumentParser(description="Links VLANs to bridges through Sluice's REST API.")
    parser.add_argument("--endpoints", required=True, help="HOST:PORT of members, with commas")
    parser.add_argument("--ca", required=True, help="the certificate authority of the members")
    parser.add_argument("--cert", help="our certificate")
    parser.add_argument("--key", help="its private key")
    parser.add_argument("--token-file", help="a file with a token, instead of a certificate")
    commands = parser.add_subparsers(dest="command", required=True)
    link = commands.add_parser("link", help="link a VLAN to a bridge")
    link.add_argument("link", type=_link, help="GATEWAY_BRIDGE/VID")
    link.add_argument("bridge")
    unlink = commands.add_parser("unlink", help="undo that")
    unlink.add_argument("link", type=_link, help="GATEWAY_BRIDGE/VID")
    commands.add_parser("list", help="list the links")
    given = parser.parse_args()
    token = None
    if given.token_file:
        with open(given.token_file, encoding="utf-8") as file:
            token = file.read().strip()
    client = Sluice(given.endpoints.split(","), given.ca, given.cert, given.key, token)
    try:
        if given.command == "list":
            for resource in client.list("vlanLinks"):
                print(f"{resource['name']} -> {resource['vlanLink']['bridge']}")
            return 0
        if given.command == "link":
            done = client.link(*given.link, given.bridge)
        else:
            done = client.unlink(*given.link)
        print(f"revision {done['revision']}")
        return 0
    except (Refused, NoAnswer) as error:
        print(f"provision: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
