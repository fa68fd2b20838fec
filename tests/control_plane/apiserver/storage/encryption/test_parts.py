"""Keys, their order, the resources they are for, and the file that says so."""

import asyncio
from base64 import b64encode
from contextlib import suppress
from pathlib import Path

import pytest
import yaml
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from balsa_control_plane.api.meta import Object
from balsa_control_plane.apiserver.reloading import RELOAD_INTERVAL_S
from balsa_control_plane.apiserver.storage.encryption import client, masked_rules
from balsa_control_plane.apiserver.storage.encryption.client import Values
from balsa_control_plane.apiserver.storage.encryption.configuration import load
from balsa_control_plane.apiserver.storage.encryption.errors import BadConfiguration, CannotDecrypt
from balsa_control_plane.apiserver.storage.encryption.providers import (
    AesCbc,
    AesGcm,
    Identity,
    Provider,
    Secretbox,
)
from balsa_control_plane.apiserver.storage.encryption.reload import Encryption
from balsa_control_plane.apiserver.storage.encryption.transformer import Transformer
from balsa_store.client.types import (
    DeleteRangeResponse,
    Event,
    KeyValue,
    Op,
    PutOp,
    PutResponse,
    RangeResponse,
    TxnResponse,
)
from tests.store.in_memory import MemoryStore

PATH = b"/registry/secrets/default/a"
VALUE = b'{"apiVersion":"v1","kind":"Secret","data":{"a":"Y29ycmVjdCBob3JzZQ=="}}'
KEY = bytes(range(32))
PROVIDERS: list[Provider] = [AesGcm("k", KEY), AesGcm("k", KEY[:16]), AesCbc("k", KEY), Secretbox("k", KEY)]
IDS = ["aesgcm", "aesgcm 128", "aescbc", "secretbox"]


@pytest.mark.parametrize("provider", PROVIDERS, ids=IDS)
@pytest.mark.parametrize(
    "value", [VALUE, b"", b"x" * 16, b"y" * 100_000], ids=["json", "empty", "block", "large"]
)
def test_what_is_encrypted_is_read_again(provider: Provider, value: bytes) -> None:
    transformer = Transformer([provider])
    stored = transformer.encrypt(value, PATH)
    assert stored.startswith(provider.prefix)
    assert not value or value[:64] not in stored
    assert stored != transformer.encrypt(value, PATH), "each time with another nonce"
    assert transformer.decrypt(stored, PATH) == (value, False)


@pytest.mark.parametrize("provider", PROVIDERS, ids=IDS)
@pytest.mark.parametrize("cut", [0, 5, 20, 40], ids=str)
def test_what_is_damaged_is_refused(provider: Provider, cut: int) -> None:
    stored = provider.encrypt(VALUE, PATH)[:cut]
    with pytest.raises(CannotDecrypt):
        provider.decrypt(stored, PATH)


@pytest.mark.parametrize("provider", [PROVIDERS[0], PROVIDERS[3]], ids=["aesgcm", "secretbox"])
def test_what_is_changed_is_refused(provider: Provider) -> None:
    stored = bytearray(provider.encrypt(VALUE, PATH))
    stored[-1] ^= 1
    with pytest.raises(CannotDecrypt):
        provider.decrypt(bytes(stored), PATH)


def test_a_value_copied_to_another_key_is_refused() -> None:
    stored = PROVIDERS[0].encrypt(VALUE, PATH)
    with pytest.raises(CannotDecrypt):
        PROVIDERS[0].decrypt(stored, b"/registry/secrets/default/b")


def test_the_form_is_kubernetes_own() -> None:
    stored = Transformer([AesGcm("key1", KEY)]).encrypt(VALUE, PATH)
    prefix = b"k8s:enc:aesgcm:v1:key1:"
    assert stored.startswith(prefix)
    nonce = stored[len(prefix) :][:12]
    sealed = stored[len(prefix) + 12 :]
    assert AESGCM(KEY).decrypt(nonce, sealed, PATH) == VALUE


def test_rotation() -> None:
    old = AesGcm("old", KEY)
    new = AesGcm("new", KEY[::-1])
    stored = Transformer([old]).encrypt(VALUE, PATH)
    assert Transformer([new, old]).decrypt(stored, PATH) == (VALUE, True)
    assert Transformer([new, Identity()]).decrypt(VALUE, PATH) == (VALUE, True)
    assert Transformer([Identity(), old]).decrypt(stored, PATH) == (VALUE, True)
    renamed = [AesGcm("old", KEY[::-1]), old]
    assert Transformer(renamed).decrypt(stored, PATH) == (VALUE, True), "two keys of one name"
    with pytest.raises(CannotDecrypt, match="no matching prefix"):
        Transformer([new]).decrypt(stored, PATH)
    with pytest.raises(CannotDecrypt):
        Transformer([Identity()]).decrypt(stored, PATH)


def secret(size: int = 32) -> str:
    return b64encode(KEY[:size]).decode()


def configuration(*entries: tuple[list[str], list[Object]]) -> Object:
    resources = [{"resources": names, "providers": providers} for names, providers in entries]
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    return {**head, "resources": resources}


def aesgcm(name: str = "key1", value: str = "") -> Object:
    return {"aesgcm": {"keys": [{"name": name, "secret": value or secret()}]}}


IDENTITY: Object = {"identity": {}}


@pytest.mark.parametrize(
    ("names", "path", "encrypted"),
    [
        (["secrets"], "secrets/x/a", True),
        (["secrets"], "configmaps/x/a", False),
        (["deployments.apps"], "deployments/x/a", True),
        (["*.apps"], "deployments/x/a", True),
        (["*.apps"], "jobs/x/a", False),
        (["secrets", "configmaps", "*.apps"], "configmaps/x/a", True),
        (["*."], "minions/a", True),
        (["*."], "deployments/x/a", False),
        (["*.*"], "example.com/foos/x/a", True),
        (["*.*"], "ranges/servicenodeports/30000", False),
    ],
    ids=str,
)
def test_resources(names: list[str], path: str, encrypted: bool) -> None:
    transformers = load(yaml.safe_dump(configuration((names, [aesgcm()]))).encode())
    assert (transformers.of(f"/registry/{path}".encode()) is not None) is encrypted


def test_the_first_entry_counts() -> None:
    entries = (["secrets"], [aesgcm("own")]), (["*.*"], [aesgcm("others")])
    transformers = load(yaml.safe_dump(configuration(*entries)).encode())
    for path, name in ((PATH, b"own"), (b"/registry/configmaps/x/a", b"others")):
        found = transformers.of(path)
        assert found is not None
        assert found.encrypt(VALUE, path).startswith(b"k8s:enc:aesgcm:v1:" + name)


KMS: Object = {"name": "k", "endpoint": "unix:///tmp/k", "apiVersion": "v2"}
BAD: list[tuple[Object, str]] = [
    ({}, "is not an EncryptionConfiguration"),
    ({**configuration(), "apiVersion": "v2"}, "apiVersion must be"),
    (configuration(), "at least one resources"),
    (configuration(([], [IDENTITY])), "resources[0].resources"),
    (configuration((["secrets"], [])), "resources[0].providers"),
    (configuration((["secrets"], [{}])), "any of the expected providers"),
    (configuration((["secrets"], [{**IDENTITY, **aesgcm()}])), "more than one provider"),
    (configuration((["secrets"], [{"kms": {"name": "k"}}])), "endpoint is a mandatory field"),
    (configuration((["secrets"], [{"kms": {**KMS, "endpoint": "tcp://a"}}])), "only unix is supported"),
    (configuration((["secrets"], [{"kms": {**KMS, "apiVersion": "v1"}}])), "only v2 is supported"),
    (configuration((["secrets"], [{"kms": {**KMS, "name": "a:b"}}])), "must not contain ':'"),
    (configuration((["secrets"], [{"kms": KMS}]), (["pods"], [{"kms": KMS}])), "duplicate KMS provider name"),
    (configuration((["secrets"], [{"kms": {**KMS, "timeout": "x"}}])), "should be a positive value"),
    (configuration((["secrets"], [{"aesgcm": {"keys": []}}])), "at least one keys"),
    (configuration((["secrets"], [{"aesgcm": {"keys": [{"secret": secret()}]}}])), "name is a mandatory"),
    (configuration((["secrets"], [aesgcm(value="???")])), "must be base64"),
    (configuration((["secrets"], [aesgcm(value=secret(20))])), "got 20, expected one of [16 24 32]"),
    (configuration((["Secrets"], [IDENTITY])), "capital letters"),
    (configuration((["*"], [IDENTITY])), "use '*.'"),
    (configuration((["secrets", "*."], [IDENTITY])), "overlapping resources"),
    (configuration((["secrets", "secrets"], [IDENTITY])), "multiple times"),
    (configuration((["events.events.k8s.io"], [IDENTITY])), "Use 'events' instead"),
    (configuration((["jobs.*"], [IDENTITY])), "across groups"),
    (configuration((["secrets", "*.*"], [IDENTITY])), "overlapping"),
    (configuration((["apiserveripinfo"], [IDENTITY])), "do not have REST API"),
    (configuration((["jobs.extensions"], [IDENTITY])), "has been removed"),
    (configuration((["secrets"], [{"kms": {**KMS, "name": ""}}])), "name is a mandatory field for a kms"),
    (configuration((["secrets"], [{"kms": {**KMS, "cachesize": 1}}])), "cachesize is not supported"),
    (configuration((["secrets"], [{"kms": {**KMS, "timeout": "0s"}}])), "timeout: Invalid value"),
    (configuration((["secrets"], [aesgcm(name="")])), "keys[0].name: Required"),
    *(
        (
            configuration((["secrets"], [{"aesgcm": {"keys": [{"name": "k", "secret": secret}]}}])),
            "secret: Required",
        )
        for secret in ("", 1)
    ),
    # values of the wrong type
    (configuration((["secrets"], [aesgcm(name=1)])), "keys[0].name: Required value"),
    ({**configuration(), "resources": "secrets"}, "resources: Required value: at least one resources is"),
    ({**configuration(), "resources": ["secrets"]}, "resources[0]: must be an object"),
    (configuration(("pod", [IDENTITY])), "resources[0].resources: Required"),
    (configuration(([1], [IDENTITY])), "at least one resources[0].resources"),
    (configuration((["secrets"], IDENTITY)), "resources[0].providers: Required"),
    (configuration((["secrets"], 1)), "at least one resources[0].providers"),
    (configuration((["secrets"], ["kms"])), "providers[0]: provider does not contain"),
    (configuration((["secrets"], [{"kms": "k"}])), "kms.name: Required"),
    (configuration((["secrets"], [{"aesgcm": "k"}])), "aesgcm.keys: Required"),
    (configuration((["secrets"], [{"aesgcm": {"keys": "k"}}])), "keys: Required"),
    (configuration((["secrets"], [{"aesgcm": {"keys": ["k"]}}])), "keys[0].name"),
]


@pytest.mark.parametrize(("document", "why"), BAD, ids=[why for _, why in BAD])
def test_bad_files(document: Object, why: str) -> None:
    with pytest.raises(BadConfiguration) as caught:
        load(yaml.safe_dump(document).encode())
    assert why in str(caught.value)
    assert secret(20) not in str(caught.value)


def values() -> Values:
    return Values(load(yaml.safe_dump(configuration((["secrets"], [aesgcm(), IDENTITY]))).encode()))


def test_values_of_every_operation() -> None:
    known = values()
    put = known.encrypted(Op.txn((), [Op.put(PATH, VALUE), Op.delete(PATH)], [Op.range(PATH)]))
    assert isinstance(put, Op.txn)
    written = put.success[0]
    assert isinstance(written, PutOp)
    assert written.value.startswith(b"k8s:enc:")
    kv = KeyValue(key=PATH, value=written.value, mod_revision=7)
    answer = known.answered(TxnResponse(9, True, [RangeResponse(9, [kv])]))
    assert answer.responses[0].kvs == [KeyValue(key=PATH, value=VALUE, mod_revision=7)]
    assert known.event(Event(kv, "PUT", kv)).prev_kv == KeyValue(key=PATH, value=VALUE, mod_revision=7)
    assert not known.is_stale(kv)
    assert known.is_stale(KeyValue(key=PATH, value=VALUE))


def test_what_cannot_be_read_makes_the_server_unready() -> None:
    known = values()
    strange = KeyValue(key=PATH, value=b"k8s:enc:aesgcm:v1:lost:" + b"x" * 40)
    assert known.decrypted(strange) == strange
    assert known.check() == "1 values of the store cannot be decrypted"
    known.event(Event(KeyValue(key=PATH), "DELETE"))
    assert known.check() is None


def test_a_bad_file_keeps_the_keys_that_there_are(tmp_path: Path) -> None:
    path = tmp_path / "encryption.yaml"
    path.write_text(yaml.safe_dump(configuration((["secrets"], [aesgcm()]))))
    encryption = Encryption(path)
    before = encryption.values.transformers
    assert not encryption.check()
    path.write_text("nonsense")
    assert not encryption.check()
    assert encryption.values.transformers is before
    path.write_text(yaml.safe_dump(configuration((["secrets"], [aesgcm("key2")]))))
    assert encryption.check()
    assert encryption.values.encrypt(PATH, VALUE).startswith(b"k8s:enc:aesgcm:v1:key2:")
    path.unlink()
    assert not encryption.check()


def test_the_reason_is_that_of_the_key_that_was_tried() -> None:
    stored = Transformer([AesGcm("k", KEY)]).encrypt(VALUE, PATH)
    with pytest.raises(CannotDecrypt, match="not of this key"):
        Transformer([AesGcm("k", KEY[::-1]), Identity()]).decrypt(stored, PATH)


def test_previous_values_are_decrypted_too() -> None:
    known = values()
    plain = KeyValue(PATH, VALUE)
    kv = KeyValue(PATH, known.encrypt(PATH, VALUE))
    assert known.answered(PutResponse(1, kv)).prev_kv == plain
    assert known.answered(DeleteRangeResponse(1, 1, [kv])).prev_kvs == [plain]


def test_a_key_without_its_value_and_a_plain_resource_are_neither_unreadable_nor_stale() -> None:
    known = Values(load(yaml.safe_dump(configuration((["secrets"], [aesgcm()]))).encode()))
    for kv in (KeyValue(PATH), KeyValue(b"/registry/pods/ns/a", VALUE)):
        assert (known.decrypted(kv), known.is_stale(kv), known.check()) == (kv, False, None)


def test_only_so_many_unreadable_keys_are_remembered(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "MAX_UNREADABLE", 2)
    (known := values()).read([KeyValue(PATH + name, b"k8s:enc:lost") for name in (b"1", b"2", b"3")])
    assert len(known.unreadable) == 2


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize("reloads", [True, False])
@pytest.mark.parametrize("is_changed", [True, False])
@pytest.mark.parametrize("has_unreadable", [True, False])
async def test_the_store_is_read_again_if_new_keys_may_help(
    tmp_path, reloads, is_changed, has_unreadable
) -> None:
    async def refill() -> None:
        refills.append(encryption.values.check())

    (path := tmp_path / "encryption.yaml").write_text(
        yaml.safe_dump(configuration((["secrets"], [aesgcm()])))
    )
    encryption = Encryption(path, reloads=reloads)
    refills = []
    if has_unreadable:
        encryption.values.decrypted(KeyValue(PATH, VALUE))
    if is_changed:
        path.write_text(yaml.safe_dump(configuration((["secrets"], [IDENTITY]))))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(encryption.run(refill), 1.5 * RELOAD_INTERVAL_S)
    assert (encryption.values.encrypt(PATH, VALUE) == VALUE) is (reloads and is_changed)
    assert refills == ([None] if reloads and is_changed and has_unreadable else [])


def with_services(*settings: Object) -> bytes:
    return yaml.safe_dump(
        configuration((["secrets"], [{"kms": KMS | setting} for setting in settings]))
    ).encode()


def test_a_reload_keeps_only_the_services_that_are_unchanged() -> None:
    before = load(with_services({"name": "a"}, {"name": "b"})).services
    after = load(with_services({"name": "a", "endpoint": "unix:///moved"}, {"name": "b"}), before).services
    assert [value in before for value in after] == [False, True]


def test_a_service_that_has_not_answered_makes_the_server_unhealthy(tmp_path: Path) -> None:
    (path := tmp_path / "encryption.yaml").write_bytes(with_services({}))
    assert Encryption(path).healthy() == "kmsv2 provider k: it has not been asked yet"


def rules_file(*rules) -> bytes:
    return yaml.safe_dump(configuration(*rules)).encode()


@pytest.mark.parametrize("earlier", ["*.*", "*."])
def test_a_masked_rule_is_refused_with_rules_that_encrypt_and_still_read(earlier: str) -> None:
    secret = aesgcm()["aesgcm"]["keys"][0]["secret"]
    with pytest.raises(BadConfiguration, match='"secrets" is masked by earlier rule') as refused:
        load(rules_file(([earlier], [IDENTITY]), (["secrets"], [aesgcm()])))
    assert secret not in str(refused.value)
    printed = yaml.safe_load(str(refused.value).partition("\n")[2].replace("UNCHANGED", secret))
    expected = configuration((["secrets"], [aesgcm(), IDENTITY]), ([earlier], [IDENTITY]))
    assert printed["resources"] == expected["resources"]


def test_a_rule_behind_the_wildcard_of_another_group_is_accepted() -> None:
    assert load(rules_file((["*.apps"], [IDENTITY]), (["secrets"], [aesgcm()]))).of(b"/registry/secrets/a/b")


BY_SERVICE = {"kms": {"apiVersion": "v2", "name": "k", "endpoint": "unix:///k"}}


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        pytest.param(
            [(["*.*"], [aesgcm()]), (["*.apps", "events"], [IDENTITY])],
            [(["events"], [IDENTITY, aesgcm()]), (["*.apps"], [IDENTITY, aesgcm()]), (["*.*"], [aesgcm()])],
            id="the wildcard has encrypted them",
        ),
        pytest.param(
            [(["*.*"], [BY_SERVICE]), (["secrets"], [aesgcm()])],
            [(["*.*"], [BY_SERVICE])],
            id="with a service",
        ),
        pytest.param(
            [(["*."], [IDENTITY]), (["secrets", "deployments.apps"], [BY_SERVICE])],
            [(["secrets", "deployments.apps"], [BY_SERVICE, IDENTITY]), (["*."], [IDENTITY])],
            id="a rule with a service stays whole",
        ),
    ],
)
def test_corrected_rules_keep_the_providers_of_stored_objects(rules, expected) -> None:
    assert masked_rules.corrected(configuration(*rules)["resources"]) == configuration(*expected)["resources"]
    load(rules_file(*expected))


def test_corrected_rules_never_decrypt_with_another_aescbc_key_of_the_same_name() -> None:
    """One in 256 values has valid padding under a wrong key."""
    wide, narrow = (
        {"aescbc": {"keys": [{"name": "key1", "secret": b64encode(key).decode()}]}}
        for key in (KEY, KEY[::-1])
    )
    rules = configuration((["*.*"], [wide]), (["secrets"], [narrow]))["resources"]
    fixed = [(rule["resources"], rule["providers"]) for rule in masked_rules.corrected(rules)]
    before = load(rules_file((["*.*"], [wide]))).of(PATH)
    after = load(rules_file(*fixed)).of(PATH)
    assert {after.decrypt(before.encrypt(VALUE, PATH), PATH)[0] for _ in range(4000)} == {VALUE}
    assert '"key1-masked" is the masked rule\'s "key1"' in masked_rules.refusal(rules)


def test_corrected_rules_rename_no_other_key_and_repeat_no_provider() -> None:
    def aescbc(**keys: bytes) -> dict:
        return {
            "aescbc": {"keys": [{"name": n, "secret": b64encode(key).decode()} for n, key in keys.items()]}
        }

    own = aescbc(own=KEY[::-1])
    shared = aescbc(shared=KEY)
    rules = configuration((["*.*"], [shared]), (["secrets"], [own, shared]))["resources"]
    assert masked_rules.corrected(rules) == rules[::-1]
    assert "still apply" not in masked_rules.refusal(rules)


def test_the_refusal_names_a_rule_that_the_correction_drops() -> None:
    rules = configuration((["*.*"], [BY_SERVICE, IDENTITY]), (["secrets"], [aesgcm()]))["resources"]
    assert 'The providers of "*.*" still apply to "secrets"' in masked_rules.refusal(rules)


@pytest.mark.parametrize("masked", ["secrets", "*.apps"])
def test_rules_that_encrypt_less_than_was_asked_for_are_not_printed(masked: str) -> None:
    rules = configuration((["*.*"], [IDENTITY, BY_SERVICE]), ([masked], [aesgcm()]))["resources"]
    refusal = masked_rules.refusal(rules)
    assert f"both encrypts {masked} and" in refusal
    assert "providers:" not in refusal


@pytest.mark.parametrize(("value", "is_noted"), [(VALUE, False), (b"k8s:enc:aesgcm:v1:k:", True)])
def test_a_resource_without_keys_is_noted_only_if_it_is_encrypted(value: bytes, is_noted: bool) -> None:
    known = values()
    known.decrypted(KeyValue(b"/registry/pods/ns/a", value))
    assert known.has_unconfigured is is_noted


@pytest.mark.usefixtures("virtual_time")
async def test_a_recheck_ends_at_the_first_value_that_is_still_unreadable(monkeypatch) -> None:
    deleted, repaired, lost, later = (PATH + name for name in (b"1", b"2", b"3", b"4"))
    MemoryStore(monkeypatch).put({repaired.decode(): "{}", lost.decode(): "k8s:enc:lost"})
    known = values()
    known.unreadable.update((deleted, repaired, lost, later))
    store = client.EncryptingClient(["http://127.0.0.1:1"], None, known)
    with suppress(TimeoutError):
        await asyncio.wait_for(store.keep_rechecking(), 1.5 * client._RECHECK_S)
    assert known.unreadable == {lost, later}


def test_another_resource_in_plain_text_does_not_prevent_a_correction() -> None:
    plain = [{"identity": None}]
    rules = configuration((["events"], plain), (["*.*"], plain), (["secrets"], [aesgcm()]))["resources"]
    printed = yaml.safe_load(masked_rules.refusal(rules).partition("\n")[2])
    assert [rule["resources"] for rule in printed["resources"]] == [["events"], ["secrets"], ["*.*"]]
    assert printed["resources"][0]["providers"] == plain
