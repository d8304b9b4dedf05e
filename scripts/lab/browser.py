"""Headless Chromium in a namespace, driven over WebDriver, with a certificate store of its own."""

import base64
import http.client
import json
import os
import pathlib
import shutil
import subprocess
from typing import Any

from .netns import PATIENCE, Lab, LabError, inside, run, run_ahead, wait_until

_ELEMENT = "element-6066-11e4-a52e-4f735466cecf"  # the key of an element's id in WebDriver
_FLAGS = ("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
          "--disable-component-update", "--disable-sync", "--no-proxy-server", "--hide-scrollbars")


class Browser:
    """A user's browser, which may trust a `ca` and have a client certificate (PKCS #12 without a password).

    A context manager. Only one can run in a namespace at a time.
    """

    _PORT = 9515

    def __init__(self, lab: Lab, namespace: str, ca: str | None = None, certificate: str | None = None) -> None:
        self._namespace = namespace
        home = pathlib.Path(lab.path("browser-with-certificate" if certificate else "browser"))
        store = home / ".pki" / "nssdb"
        store.mkdir(parents=True)
        run("certutil", "-d", f"sql:{store}", "-N", "--empty-password")
        if ca:
            run("certutil", "-d", f"sql:{store}", "-A", "-n", "sluice", "-t", "C,,", "-i", ca)
        if certificate:
            run("pk12util", "-d", f"sql:{store}", "-i", certificate, "-W", "")
        self._driver = lab.spawn(namespace, "chromedriver", f"--port={self._PORT}", stdin=subprocess.DEVNULL,
                                 stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                                 env={"PATH": os.environ["PATH"], "HOME": str(home)})
        run_ahead(self._driver.pid)
        if not wait_until(self._is_ready, PATIENCE, 0.1):
            raise LabError("chromedriver does not answer")
        options: dict[str, object] = {
            "binary": shutil.which("chromium"),
            "args": [*_FLAGS, f"--user-data-dir={home / 'profile'}", *(["--no-sandbox"] if os.geteuid() == 0 else [])],
            # In place of the dialogue in which a user picks the certificate.
            "prefs": {"profile.content_settings.exceptions.auto_select_certificate": {"*,*": {"setting": {"filters": [{}]}}}},
        }
        wanted = {"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL"}}
        self._session = "/session/" + self._call("POST", "/session", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]

    def __enter__(self) -> "Browser":
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self._call("DELETE", self._session)
        finally:
            self._driver.terminate()
            self._driver.wait(PATIENCE)

    def _is_ready(self) -> bool:
        try:
            return bool(self._call("GET", "/status")["ready"])
        except ConnectionError:
            return False

    def _call(self, method: str, path: str, body: object = None) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self._PORT, timeout=4 * PATIENCE)
        try:
            with inside(self._namespace):
                connection.request(method, path, None if body is None else json.dumps(body))
            answer = connection.getresponse()
            value = json.load(answer)["value"]
        finally:
            connection.close()
        if answer.status != 200:
            raise LabError(f"{method} {path}: {value['message']}")
        return value

    def _post(self, path: str, **body: object) -> Any:
        return self._call("POST", self._session + path, body)

    def _element(self, selector: str) -> str:
        return "/element/" + str(self._post("/element", using="css selector", value=selector)[_ELEMENT])

    def open(self, url: str) -> None:
        self._post("/url", url=url)

    def click(self, selector: str) -> None:
        self._post(self._element(selector) + "/click")

    def enter(self, selector: str, text: str) -> None:
        """Replaces the text of a field, and presses Enter."""
        select_all, release, delete, enter = "\ue009a", "\ue000", "\ue003", "\ue007"
        self._post(self._element(selector) + "/value", text=select_all + release + delete + text + enter)

    def evaluate(self, expression: str, *arguments: object) -> Any:
        return self._post("/execute/sync", script=f"return {expression}", args=arguments)

    def texts(self, selector: str) -> list[str]:
        """The text of each visible element that matches, with single spaces between its parts."""
        script = """[...document.querySelectorAll(arguments[0])].filter((one) => one.checkVisibility())
            .map((one) => one.innerText
                ?? [...one.querySelectorAll("text")].map((text) => text.lastChild?.textContent).join(" "))"""
        return [" ".join(text.split()) for text in self.evaluate(script, selector)]

    def emulate(self, scheme: str, width: int = 1280, height: int = 800) -> None:
        """Sets the colour scheme that the user prefers, and the size of the window."""
        self._post("/goog/cdp/execute", cmd="Emulation.setEmulatedMedia",
                   params={"features": [{"name": "prefers-color-scheme", "value": scheme}]})
        self._post("/goog/cdp/execute", cmd="Emulation.setDeviceMetricsOverride",
                   params={"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False})

    def screenshot(self) -> bytes:
        """A PNG of the window."""
        return base64.b64decode(self._call("GET", self._session + "/screenshot"))

    def complaints(self) -> list[str]:
        """The console's warnings and errors since the last call, without the requests that failed."""
        entries = self._post("/se/log", type="browser")
        return [entry["message"] for entry in entries if entry["level"] in ("WARNING", "SEVERE") and entry["source"] != "network"]
