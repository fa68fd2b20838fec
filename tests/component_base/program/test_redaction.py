"""What is masked in a text, and what stays."""

import pytest

from balsa_base.program.redaction import redacted, secret_values


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Get https://u:p@h/a: EOF", "Get https://***@h/a: EOF"),
        ("https://token@github.com/a", "https://***@github.com/a"),
        ("socks5://u:p/#?@'q@h:1 b@c", "socks5://***@h:1 b@c"),
        ("http://a:1,http://u:p@b:2", "http://a:1,http://***@b:2"),
        ("https://h/a?X-Amz-Signature=p&ns=b&sig=p", "https://h/a?X-Amz-Signature=***&ns=b&sig=***"),
        (
            'parse "http://u:p/q@h": invalid port ":p" after',
            'parse "http://***@h": invalid port ":***" after',
        ),
        ("oci://h:5000/a@sha256:0", None),
        ("ssh://git@h/a https://h/a@b http://[::1]:1/a@b", None),
        ("user oidc:a@b.example", None),
        (
            "Port could not be cast to integer value as 'p'",
            "Port could not be cast to integer value as '***'",
        ),
        ("a?token=b is no URL", None),
    ],
)
def test_what_is_masked(text, expected):
    assert redacted(text) == (expected or text)


def test_known_values_are_masked_unless_they_are_short():
    assert redacted("a word, a wordy one", ["a", "word", "wordy"]) == "a ***, a *** one"


def test_which_values_of_a_document_are_secret():
    document = {
        "name": "a",
        "db": [{"rootPassword": 1234}],
        "secrets": {"b": ["c", None, True]},
        "apiKey": "d",
    }
    assert list(secret_values(document)) == ["1234", "c", "d"]
