"""The program behind each command of the playground's shell: `client.py SOCKET COMMAND [ARGUMENT...]`."""

import json
import os
import signal
import socket
import sys


def main(path: str, name: str, *arguments: str) -> int:
    # Python changes both, and a program that replaces this one would inherit the ignored SIGPIPE.
    for number in (signal.SIGINT, signal.SIGPIPE):
        signal.signal(number, signal.SIG_DFL)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(path)
        connection.sendall(json.dumps([name, *arguments]).encode() + b"\n")
        answer = json.load(connection.makefile())
    if "program" in answer:
        os.execvp(answer["program"][0], answer["program"])
    if "error" in answer:
        print(f"{name}: {answer['error']}", file=sys.stderr)
        return 1
    print(answer["text"])
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
