"""No value of a Secret passes the mask, whatever its length, encoding and place."""

import html
import json
import random
import string
from base64 import b64encode, encodebytes, urlsafe_b64encode
from urllib.parse import quote, quote_plus

import pytest

from balsa_tools.evidence.mask import Mask

ALPHABET = string.ascii_letters + string.digits + string.punctuation + "é€😀"
TOKEN = "ghp_16C7e42F292c6912E7710c838347Ae178B4a"
ENCODINGS = {
    "plain": str,
    "JSON": lambda it: json.dumps(it)[1:-1],
    "JSON of Go": lambda it: json.dumps(it, ensure_ascii=False)[1:-1].replace("&", "\\u0026"),
    "JSON of PHP": lambda it: json.dumps(it)[1:-1].replace("/", "\\/"),
    "JSON in JSON": lambda it: json.dumps(json.dumps(it)[1:-1])[1:-1],
    "repr": lambda it: repr(it)[1:-1],
    "bytes": lambda it: repr(it.encode())[2:-1],
    "URL": quote,
    "form": quote_plus,
    "HTML": html.escape,
    "SQL": lambda it: it.replace("'", "''"),
    "hex": lambda it: it.encode().hex(),
    "base64": lambda it: b64encode(it.encode()).decode(),
    "base64url": lambda it: urlsafe_b64encode(it.encode()).decode(),
}


@pytest.mark.costly
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_value_goes_and_the_text_around_it_stays(encoding):
    rng = random.Random(encoding)
    for length in (*range(4, 20), 300, rng.randrange(500, 5000)):
        inner = "".join(rng.choices(ALPHABET + " \t", k=length - 2))
        value = inner.join(rng.choices(ALPHABET, k=2))
        before, after = ("ü\\n%20&lt; "[: rng.choice((0, 1, 11))] * rng.randrange(40) for _ in range(2))
        assert Mask([value.encode()])(before + ENCODINGS[encoding](value) + after) == f"{before}***{after}", (
            value
        )


@pytest.mark.parametrize("user", [b"a:", b"ab:", b"abc:"])
def test_a_value_is_found_within_base64(user):
    before, after = Mask([b"hunter2"])(b64encode(user + b"hunter2").decode()).split("***")
    assert len(before) <= len(user) * 4 // 3 + 1
    assert len(after.rstrip("=")) <= 1


@pytest.mark.parametrize(
    ("values", "text", "expected"),
    [
        (["abcdef", "defghi"], "abcdefghi", "***"),
        (["first\nsecond\n"], "the second", "the ***"),
        (["hunter2\n"], "'hunter2\\n'", "'***\\n'"),
        (["hunter2"], "hun\x1b[1mter2", "***"),
        ([TOKEN], f"'{TOKEN[:18]}...{TOKEN[-17:]}'", "'***...***'"),
        ([TOKEN * 2], encodebytes(TOKEN.encode() * 2).decode()[:77], "***\n"),
        (
            ["pg://me:hunter2@shop-database-primary/a"],
            "hunter2 shop-database-primary",
            "*** shop-database-primary",
        ),
        (['{"password": "hunter2"}', "password: tulip"], "hunter2 tulip", "*** ***"),
        ([], "Authorization: Basic YTpi", "Authorization: Basic ***"),
        ([], "map[Authorization:[Bearer a.b]]", "map[Authorization:[Bearer ***]]"),
        ([], 'password=a {"apiKey":"b c"} pg://a:b@c', 'password=*** {"apiKey":"***"} pg://***@c'),
        ([], 'probe failed: Get "http://a/b?auth=c": EOF', 'probe failed: Get "http://a/b?***": EOF'),
        ([], "HTTP lifecycle hook (/a?b) for Container ", "HTTP lifecycle hook (/a?***) for Container "),
        ([], "why=\"command 'sh -c a\\nb' exited with 1", "why=\"command 'sh ***' exited with 1"),
        ([], 'why="command timed out: \\"a -p b\\" timed', 'why="command timed out: \\"a ***\\" timed'),
        ([], "unknown command 'a b' exited with 1", "unknown command 'a b' exited with 1"),
        (["1", "", "true"], "exit code 1 is true", "exit code 1 is true"),
        ([], "\\ud800 \\u \\x %f &#99999999; \\", "\\ud800 \\u \\x %f &#99999999; \\"),
    ],
)
def test_what_else_is_masked(values, text, expected):
    assert Mask(map(str.encode, values))(text) == expected
