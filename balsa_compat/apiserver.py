"""The names of release c7c3ed4 that the API server no longer has. Those of CEL are in `cel.py`."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import Any

import orjson
from cryptography import x509
from cryptography.exceptions import InvalidSignature

from balsa_compat.adapters import Function, has, renamed, took, when, without
from control_plane.api import errors, protobuf, validation
from control_plane.api.errors import FieldError
from control_plane.api.meta import Object
from control_plane.api.openapi.additions import Piece
from control_plane.api.registry import Resource
from control_plane.apiserver import conversion
from control_plane.apiserver.authn.x509 import _peer
from control_plane.apiserver.authz.interface import Attributes
from control_plane.apiserver.crd import openapi
from control_plane.apiserver.crd.places import Place
from control_plane.apiserver.crd.schemas import Source
from control_plane.apiserver.messages import Connection
from control_plane.apiserver.patch.apply.declared import undeclared
from control_plane.apiserver.services import families
from control_plane.apiserver.watch_cache.entry import Entry
from control_plane.cel.budget import OUT_OF_BUDGET
from control_plane.cel.policies.authorizer import Question

Foreign = Callable[[bytes], Object] | None

# Storage. Today's reads protobuf by itself.

objects = took("self client leases decode_foreign= stale=", without("decode_foreign"))
feed = took("self client decode_foreign=", without("decode_foreign"))


def decoding(today: Function, stored: bytes, revision: int, decode_foreign: Foreign = None) -> Any:
    if decode_foreign is not None and stored.startswith(protobuf.MAGIC):
        stored = orjson.dumps(decode_foreign(stored))
    return today(stored, revision)


async def working_bytes(resource: Resource, raws: list[bytes]) -> list[bytes]:
    return [each.raw for each in await conversion.working_entries(resource, [Entry(raw, 0) for raw in raws])]


# Requests

rewritten = took("location target", renamed("location", "link"))
server = took(
    "self core client pipeline hooks kubernetes_service webhooks review_clients tls_context reloaders custom "
    "aggregation flow audit encryption tracing authorizer reloading",
    recording=None,
)
connection = when(has(Mapping, 2))(took("self remote= certificate= tls= memo=", without("certificate")))
certificate = property(lambda self: self.tls.getpeercert() if self.tls is not None else None)


def certificate_der(self: Connection) -> bytes | None:
    return self.tls.getpeercert(binary_form=True) if self.tls is not None else None


class _Findings(list[FieldError]):
    """The result of a function that was plain in c7c3ed4, and had to be awaited in 87baeba."""

    def __await__(self) -> Generator[None, None, list[FieldError]]:
        yield from ()
        return self


@when(lambda *_, **__: True)
def validate_create(today: Function, ctx: Any, obj: Object) -> _Findings:
    return _Findings(validation.validate_create(ctx.stored_resource, obj))


@when(lambda *_, **__: True)
def validate_update(today: Function, ctx: Any, new: Object, old: Object) -> _Findings:
    subresource = "" if ctx.info.subresource == "scale" else ctx.info.subresource
    return _Findings(validation.validate_update(ctx.stored_resource, new, old, subresource))


def message(today: Function, config: Object, node: Any, unknown: Iterable[str], namespace: str) -> Any:
    return today(config, undeclared(config, node, unknown), namespace)


def set_families(service: Object, available: Sequence[str]) -> None:
    families.complete(service, None, available)


@when(has(Attributes, 1))
def ask(today: Function, self: Any, attributes: Attributes) -> Any:
    return today(replace(self, user=attributes.user), _question(attributes))


def _question(attributes: Attributes) -> Question:
    return Question(**{each.name: getattr(attributes, each.name) for each in fields(Question)})


@when(has(Attributes, 2))
def resource_check(today: Function, self: Any, asking: Any, attributes: Attributes) -> None:
    today(self, replace(asking, user=attributes.user), _question(attributes))


@when(has(Attributes, 2))
def authorizer_value(today: Function, self: Any, asking: Any, request_resource: Attributes) -> None:
    today(self, asking, _question(request_resource))


path_check = took("self asking path", renamed("asking", "asker"))
group_check = took("self asking group", renamed("asking", "asker"))
asking = property(lambda self: self.asker)
attributes = property(lambda self: self.asker._attributes(self.question))


@when(has(Sequence, 0))
def custom(today: Function, definitions: Sequence[Object]) -> dict[str, Object]:
    return {name: service for each in definitions for name, service in today(each).items()}


# Client certificates


@dataclass(frozen=True, slots=True)
class PeerCertificate:
    common_name: str
    organizations: tuple[str, ...]
    uid: str
    not_after_s: float
    fingerprint: str
    issuer_index: int


def read_certificate(der: bytes, authorities: Sequence[x509.Certificate]) -> PeerCertificate:
    read = x509.load_der_x509_certificate(der)
    peer = _peer(read, read.not_valid_after_utc.timestamp())
    same = {each.name: getattr(peer, each.name) for each in fields(peer)}
    return PeerCertificate(**same, issuer_index=issuer_index(read, authorities))


def issuer_index(certificate: x509.Certificate, authorities: Sequence[x509.Certificate]) -> int:
    """Find the authority that issued the certificate; -1 for none."""
    for index, authority in enumerate(authorities):
        with suppress(ValueError, TypeError, InvalidSignature):
            certificate.verify_directly_issued_by(authority)
            return index
    return -1


# Custom resources

compiled = took("schema declared is_root", renamed("is_root", "is_resource"))
rule = took("self declared schema is_root", renamed("is_root", "is_resource"))
served_record = took("self name serves resources storage versions", source=None)
kind = property(lambda self: self.place.kind)


def served(today: Function, definition: Object, serves: bytes | str, webhook_for: Function) -> Any:
    return today(definition, orjson.dumps(definition), serves, webhook_for)


def custom_version(
    today: Function, self: Any, declared: Object, converter: Any, group: str, kind: str
) -> None:
    source = Source(orjson.dumps({"spec": {"versions": [{"name": "", **declared}]}}))
    today(self, declared, source, converter, group, kind)


def case(today: Function, self: Any, value: Any, old: Any, schema: Object, path: str) -> None:
    today(self, Place(value, old, schema, path))
    vars(self).update(value=value, old=old, schema=schema, path=path)


def out_of_budget(path: str, kind: str) -> FieldError:
    return errors.invalid_value(path or "<nil>", kind, OUT_OF_BUDGET)


def v3_keys(self: Any) -> list[str]:
    return list(self.v3_hashes())


def v3_document(members: Iterable[Resource]) -> Any:
    """Make the OpenAPI document of one group version."""
    resources = list(members)
    pieces = {openapi._name(each): Piece("", partial(openapi._added, each, False)) for each in resources}
    document = openapi._Document("", pieces, any(each.has_scale for each in resources))
    return orjson.loads(openapi._v3_document(document))


def v2_addition(members: list[Resource]) -> Object:
    added: Object = {"paths": {}, "definitions": {}}
    for paths, definitions in (openapi._added(each, True) for each in members):
        added["paths"] |= paths
        added["definitions"] |= definitions
    return added
