#!/usr/bin/python3 -IS
"""Sends one plain HTTP request and prints the body as it arrives. Usage: http-request [OPTION]... URL

-H 'NAME: VALUE'    Add a header. One without a value is left out.
-d BODY             Send this body, or the bytes of @FILE or @-. The default method becomes POST.
-X METHOD           Use this method.
-f                  Fail if the status is 400 or above, and print the body to stderr.
-m SECONDS          Limit the whole request. The default is 60, and 0 means no limit.
-D FILE             Save the response's headers.
--unix-socket PATH  Connect to this socket instead of the URL's host.

The options and exit statuses are a subset of curl's. Scripts poll with this program, so it avoids
http.client and argparse, whose imports would triple its running time.
"""

from __future__ import annotations

import io
import signal
import socket
import sys

USAGE, UNKNOWN_HOST, NO_CONNECTION, INCOMPLETE, ERROR_STATUS, TIMEOUT, NO_RESPONSE, RESET = 2, 6, 7, 18, 22, 28, 52, 56


class Failure(SystemExit):
    def __init__(self, status: int, message: str) -> None:
        print(f"http-request: ({status}) {message}", file=sys.stderr)
        super().__init__(status)


def parse_arguments() -> tuple[str, dict[str, str], dict[str, str]]:
    """Returns the URL without its scheme, the options and the headers."""
    urls, options, headers = [], {}, {}
    arguments = iter(sys.argv[1:])
    for argument in arguments:
        if argument == "-f":
            options[argument] = ""
        elif argument == "-H":
            name, _, value = next(arguments).partition(":")
            headers[name.lower()] = value.strip()
        elif argument in ("-d", "-X", "-m", "-D", "--unix-socket"):
            options[argument] = next(arguments)
        else:
            urls.append(argument.removeprefix("http://"))
    if len(urls) != 1 or urls[0].startswith(("-", "https://")):
        raise Failure(USAGE, f"expected one http:// URL, got {urls}\n{__doc__}")
    return urls[0], options, headers


def read_argument(text: str) -> bytes:
    if not text.startswith("@"):
        return text.encode(errors="surrogateescape")
    with open(0 if text == "@-" else text[1:], "rb") as file:
        return file.read()


def connect(authority: str, path: str | None) -> socket.socket:
    host, _, port = authority.rpartition(":")
    if not (host and port.isdigit()):
        host, port = authority, "80"
    try:
        if path is None:
            return socket.create_connection((host.strip("[]"), int(port)))
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(path)
        return connection
    except OSError as error:
        status = UNKNOWN_HOST if isinstance(error, socket.gaierror) else NO_CONNECTION
        raise Failure(status, f"cannot connect to {path or authority}: {error}") from None


def read_line(response: io.BufferedReader, status_at_end: int) -> str:
    line = response.readline()
    if not line.endswith(b"\n"):
        raise Failure(status_at_end, "the server closed the connection early")
    return line.decode("latin-1").strip()


def copy(response: io.BufferedReader, output: int, length: int | None) -> None:
    """Copies `length` bytes to a file descriptor, or all until the connection closes."""
    with open(output, "wb", closefd=False) as file:
        while length != 0 and (data := response.read1(min(length or 65536, 65536))):
            file.write(data)
            file.flush()
            length = None if length is None else length - len(data)
    if length:
        raise Failure(INCOMPLETE, f"the response lacks its last {length} bytes")


def receive(response: io.BufferedReader, options: dict[str, str]) -> None:
    head = list(iter(lambda: read_line(response, NO_RESPONSE), ""))
    if "-D" in options:
        with open(options["-D"], "w") as file:
            print(*head, sep="\n", file=file)
    status = int(head[0].split()[1])
    headers = {name: value.strip() for name, _, value in (line.lower().partition(":") for line in head[1:])}
    failed = "-f" in options and status >= 400
    output = 2 if failed else 1
    if options.get("-X") == "HEAD" or status in (204, 304):
        pass
    elif headers.get("transfer-encoding") == "chunked":
        while size := int(read_line(response, INCOMPLETE).partition(";")[0], 16):
            copy(response, output, size)
            read_line(response, INCOMPLETE)
    else:
        copy(response, output, int(headers["content-length"]) if "content-length" in headers else None)
    if failed:
        raise Failure(ERROR_STATUS, f"the server returned {head[0]}")


def time_out(*_: object) -> None:
    raise Failure(TIMEOUT, "the request timed out")


def main() -> None:
    url, options, given_headers = parse_arguments()
    signal.signal(signal.SIGALRM, time_out)
    signal.setitimer(signal.ITIMER_REAL, float(options.get("-m", 60)))
    authority, _, path = url.partition("/")
    body = read_argument(options.get("-d", ""))
    headers = {"host": authority, "accept": "*/*"}
    if "-d" in options:
        headers |= {"content-length": str(len(body)), "content-type": "application/x-www-form-urlencoded"}
    lines = [f"{options.get('-X', 'POST' if '-d' in options else 'GET')} /{path} HTTP/1.1"]
    lines += [f"{name.title()}: {value}" for name, value in (headers | given_headers).items() if value]
    with connect(authority, options.get("--unix-socket")) as connection:
        try:
            connection.sendall("\r\n".join([*lines, "", ""]).encode() + body)
        except ConnectionError:
            pass  # A server may refuse a large body and close the connection. Its response is still readable.
        try:
            receive(connection.makefile("rb"), options)
        except OSError as error:
            raise Failure(RESET, f"cannot copy the response: {error}") from None


main()
