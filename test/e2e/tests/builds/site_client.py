"""Checks the site of site.sh at HOST:PORT. The requests share a connection, so a wrong length fails the next one."""

import gzip
import sys
import unittest
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path

SCRIPT = Path("web/app.js").read_bytes()
connection = HTTPConnection(sys.argv.pop(), timeout=60)


def request(path: str, method: str = "GET", **headers: str) -> tuple[int, bytes, HTTPMessage]:
    connection.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
    response = connection.getresponse()
    return response.status, response.read(), response.headers


class SiteTest(unittest.TestCase):
    def test_pages_are_found(self) -> None:
        for path, body in [("/", b"index\n"), ("/about?a", b"about\n"), ("/docs/", b"docs/index\n"), ("/empty.txt", b"")]:
            self.assertEqual(request(path)[:2], (200, body))
        self.assertEqual(request("/.well-known/a")[:2], (200, b"public\n"))
        self.assertEqual(request("//docs?a")[2]["Location"], "/docs/?a")

    def test_other_files_are_not_served(self) -> None:
        for path in ["/.hidden", "/link", "/../serve.py", "/%2e%2e/serve.py", "/%2fserve.py", "/_astro/", "/%00", "/%ff"]:
            self.assertEqual(request(path)[:2], (404, b"404\n"), path)

    def test_each_encoding_has_its_own_validator(self) -> None:
        _, body, headers = request("/app.js", Accept_Encoding="br, gzip")
        self.assertEqual(gzip.decompress(body), SCRIPT)
        self.assertEqual(request("/app.js", Accept_Encoding="gzip", If_None_Match=f'"a", W/{headers["ETag"]}')[0], 304)
        self.assertEqual(request("/app.js", Accept_Encoding="gzip;q=0, *", If_None_Match=headers["ETag"])[:2], (200, SCRIPT))

    def test_ranges_select_bytes(self) -> None:
        for text, part in [("0-1", SCRIPT[:2]), ("-3", SCRIPT[-3:]), ("5-", SCRIPT[5:]), ("5-99999999", SCRIPT[5:])]:
            self.assertEqual(request("/app.js", Range=f"bytes={text}", Accept_Encoding="gzip")[:2], (206, part))
        for text, status in [("99999999-", 416), ("-0", 416), ("2-1", 200), ("0-1,3-4", 200)]:
            self.assertEqual(request("/app.js", Range=f"bytes={text}")[0], status, text)
        self.assertEqual(request("/app.js", Range="bytes=0-1", If_Range='"old"')[:2], (200, SCRIPT))

    def test_only_files_named_after_their_content_are_kept_unchecked(self) -> None:
        self.assertIn("immutable", request("/_astro/a.js")[2]["Cache-Control"])
        self.assertEqual(request("/app.js")[2]["Cache-Control"], "no-cache")

    def test_only_get_and_head_are_allowed(self) -> None:
        self.assertEqual(request("/app.js", "HEAD")[2]["Content-Length"], str(len(SCRIPT)))
        self.assertEqual(request("/", "POST")[0], 405)


if __name__ == "__main__":
    unittest.main()
