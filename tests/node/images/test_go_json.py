"""JSON of images and registries means what it means to Go's encoding/json."""

import pytest

from balsa_node.images import answers, credentials, documents, go_json, manifest

DIGEST = "sha256:" + "a" * 64


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b'{"user": "1", "CMD": ["a"]}', {"User": "1", "Cmd": ["a"]}),
        (b'{"User": "1", "user": "2"}', {"User": "2"}),
        (b'{"user": "1", "User": "2", "user": "3"}', {"User": "3"}),
        (b'{"User": "1", "user": null}', {"User": "1"}),
        (b'{"Cmd": ["a"], "cmd": null}', {"Cmd": None}),
        (b'{"Cmd": ["a", null]}', {"Cmd": ["a", ""]}),
        (b'{"Volumes": {"/A": {}}, "volumes": {"/a": {}}}', {"Volumes": {"/A": {}, "/a": {}}}),
        (b'{"User": "\\ud800\xff"}', {"User": "\ufffd\ufffd"}),
        ('{"Uſer": "1"}'.encode(), {"User": "1"}),
        (b'{"Other": {"user": 1}}', {"Other": {"user": 1}}),
    ],
)
def test_the_fields_of_a_struct(text, expected):
    assert go_json.decode(text, documents.CONTAINER_DEFAULTS) == expected


def test_a_repeated_struct_is_merged():
    config = manifest.config_of(b'{"config": {"User": "1"}, "Config": {"env": ["A=1"]}, "CONFIG": null}')
    assert config["config"] == {"User": "1", "Env": ["A=1"]}


def test_a_manifest_in_upper_case_with_null_for_its_other_form():
    text = f'{{"CONFIG": {{"DIGEST": "{DIGEST}", "Size": 2}}, "Layers": null, "manifests": null}}'
    assert manifest.parse(text.encode()) == manifest.Manifest(manifest.Descriptor(DIGEST, 2), ())


def test_a_pull_secret_and_an_error_in_upper_case():
    secret = credentials.from_secret({"Auths": {"example.com": {"Username": "me", "Password": "x"}}}, {})
    assert credentials.lookup([secret], "example.com/a") == [credentials.Credentials("me", "x")]
    assert answers.reason_of(b'{"Errors": [{"Code": "DENIED", "Message": "no"}]}') == "denied: no"
