"""Finds the endpoints to ask for an image: its registry, or the mirrors that are configured on this machine.

    certs.d/HOST/hosts.toml, certs.d/_default/hosts.toml      containerd's; certificates beside it as in Docker
    containers/registries.conf, registries.conf.d/*.conf      podman's

Balsa's own `certs.d` comes first, then containerd's and Docker's; podman's files are read where none of them knows
the registry, and Docker's settings where those do not either. A registry is asked by HTTPS, one on this machine's
loopback by HTTP first.
"""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from balsa_node.images import docker_settings
from balsa_node.images.docker_settings import Settings
from balsa_node.images.errors import PullFailed
from balsa_node.images.reference import DOCKER

DOCKERS_SERVER = "registry-1.docker.io"
DEFAULT = "_default"
FILE = "hosts.toml"
# kind's guide runs a registry under this name in Docker's network, and publishes its port on this machine.
_PUBLISHED = {"kind-registry:5000": "localhost:5001"}


@dataclass(frozen=True, slots=True)
class Endpoint:
    url: str  # the base URL, including /v2
    path: str  # the repository's path at this endpoint
    resolves: bool = True  # whether it may resolve tags to digests
    pulls: bool = True
    verifies: bool = True  # whether its certificate is verified
    authorities: tuple[str, ...] = ()  # CA files, besides the machine's own
    certificates: tuple[tuple[str, str], ...] = ()  # client certificates, each with its key
    headers: tuple[tuple[str, str], ...] = ()
    namespace: str = ""  # for a mirror, the registry that it stands for
    may_have_tls: bool = False  # no scheme was configured, so HTTPS is tried if HTTP fails
    proxies: tuple[tuple[str, str], ...] = field(default=(), repr=False)  # Docker's, by the usual variables

    def with_tls(self) -> Endpoint:
        return replace(self, url=self.url.replace("http:", "https:", 1), may_have_tls=False)

    @property
    def host(self) -> str:
        return urlsplit(self.url).netloc.rpartition("@")[2]

    @property
    def is_local(self) -> bool:
        return is_loopback(self.url)


def is_loopback(url: str) -> bool:
    """Return whether the URL's host is `localhost` or a loopback address, without resolving any name."""
    name = urlsplit(url).hostname or ""
    if name == "localhost":
        return True
    try:
        return ipaddress.ip_address(name).is_loopback
    except ValueError:
        return False


def endpoints(
    domain: str, path: str, environment: Mapping[str, str] = os.environ, info: Any = None
) -> list[Endpoint]:
    """Return a registry's mirrors and the registry itself, in the order in which they are tried. `info` is what
    Docker has told of itself. Raises PullFailed for a configuration file that cannot be read.
    """
    docker, found = docker_settings.read(environment, info), _configured_endpoints(domain, path, environment)
    if [each.url for each in found] == [_default_endpoint(domain, path).url]:
        mirrors = (_mirror(each, path, environment) for each in docker.mirrors if domain == DOCKER)
        found = [*_validated_endpoints(mirrors, "Docker's registry-mirrors"), *found]
        found = [_as_docker_trusts(each, docker, is_mirror=each is not found[-1]) for each in found]
    return [replace(each, proxies=docker.proxies) for each in found]


def _configured_endpoints(domain: str, path: str, environment: Mapping[str, str]) -> list[Endpoint]:
    for directory in certificate_directories(environment):
        for name in (*_names(domain), DEFAULT):
            if _is_for_us(directory / name):
                return _validated_endpoints(
                    _containerd_endpoints(directory / name, domain, path), str(directory / name / FILE)
                )
    found = _validated_endpoints(_podman_endpoints(domain, path, environment), "registries.conf")
    mirrors = [_default_endpoint(_PUBLISHED[domain], path)] if domain in _PUBLISHED else []
    return found or _validated_endpoints([*mirrors, _default_endpoint(domain, path)], domain)


def _validated_endpoints(found: Iterable[Endpoint], source: str) -> list[Endpoint]:
    try:
        listed = list(found)
        for each in listed:
            if not urlsplit(each.url).hostname or urlsplit(each.url).port == 0:
                raise ValueError(f"{each.url!r} is not the address of a server")
            if "@" in urlsplit(each.url)._replace(netloc="").geturl():
                raise ValueError(
                    "a URL has an @ after its host; percent-encode special characters of a password"
                )
    except (AttributeError, IndexError, TypeError) as error:
        raise PullFailed(f"{source} is not valid: a setting has the wrong type ({error})") from error
    except ValueError as error:
        raise PullFailed(f"{source} is not valid: {error}") from error
    return listed


def _is_for_us(path: Path) -> bool:
    """Return whether the path is readable. Even the home directory may not be: a service may have root's."""
    return os.access(path, os.R_OK)


def certificate_directories(environment: Mapping[str, str]) -> list[Path]:
    own = _config_home(environment) / "balsa/certs.d"
    return [own, Path("/etc/containerd/certs.d"), Path("/etc/docker/certs.d")]


def _config_home(environment: Mapping[str, str]) -> Path:
    return Path(environment.get("XDG_CONFIG_HOME") or Path(environment.get("HOME") or "/") / ".config")


def _names(domain: str) -> tuple[str, ...]:
    """Return the directory names for a registry. containerd also accepts `_` for the colon, which some file systems
    do not allow.
    """
    host, colon, port = domain.partition(":")
    return (domain, f"{host}_{port}_") if colon else (domain,)


def _default_endpoint(domain: str, path: str) -> Endpoint:
    host = DOCKERS_SERVER if domain == DOCKER else domain
    if is_loopback(f"//{host}"):
        return Endpoint(f"http://{host}/v2", path, verifies=False, may_have_tls=True)
    return Endpoint(f"https://{host}/v2", path)


# ---- containerd


def _containerd_endpoints(directory: Path, domain: str, path: str) -> Iterator[Endpoint]:
    document = _read(directory / FILE)
    for url, settings in (document.get("host") or {}).items():
        yield _endpoint_from_settings(directory, url, settings, path, domain)
    last = _endpoint_from_settings(directory, str(document.get("server") or ""), document, path, domain)
    if not document.get("server"):
        usual = _default_endpoint(domain, path)
        last = replace(last, url=usual.url, namespace="", may_have_tls=usual.may_have_tls)
    if not document and (found := sorted(map(str, directory.glob("*.crt")))):
        pairs = [(str(each), str(each.with_suffix(".key"))) for each in sorted(directory.glob("*.cert"))]
        last = replace(last.with_tls(), authorities=tuple(found), certificates=tuple(pairs))
    yield last


def _endpoint_from_settings(
    directory: Path, url: str, settings: dict[str, Any], path: str, domain: str
) -> Endpoint:
    if url and "://" not in url:
        url = f"{'http' if is_loopback(f'//{url}') else 'https'}://{url}"
    whole = url.rstrip("/") if settings.get("override_path") else f"{url.rstrip('/').removesuffix('/v2')}/v2"
    can = settings.get("capabilities") or ["pull", "resolve"]
    return Endpoint(
        whole.replace(f"//{DOCKER}/", f"//{DOCKERS_SERVER}/"),
        path,
        resolves="resolve" in can,
        pulls="pull" in can,
        verifies=not settings.get("skip_verify"),
        authorities=tuple(_file_paths(directory, settings.get("ca"))),
        certificates=tuple(_pairs(directory, settings.get("client"))),
        headers=tuple(_header_pairs(settings.get("header") or {})),
        namespace="" if urlsplit(url).netloc in (domain, DOCKERS_SERVER) else domain,
    )


def _file_paths(directory: Path, value: Any) -> Iterator[str]:
    for each in [value] if isinstance(value, str) else value or ():
        yield str(directory / each)


def _pairs(directory: Path, value: Any) -> Iterator[tuple[str, str]]:
    """Yield the (certificate, key) paths of a registry's client certificates, from a setting that is one file
    or a list. A lone file has its key inside."""
    for each in [value] if isinstance(value, str) else value or ():
        files = [each] if isinstance(each, str) else list(each)
        yield str(directory / files[0]), str(directory / files[1]) if len(files) > 1 else ""


def _header_pairs(table: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for name, values in table.items():
        yield from ((name, str(each)) for each in ([values] if isinstance(values, str) else values))


# ---- Docker


def _mirror(url: str, path: str, environment: Mapping[str, str]) -> Endpoint:
    """Build the endpoint of one of Docker's mirrors, with the certificates that are kept under its own name."""
    made = _endpoint_from_settings(Path(), url, {}, path, "")
    own = _configured_endpoints(made.host, path, environment)[-1]
    return replace(made, authorities=own.authorities, certificates=own.certificates)


def _as_docker_trusts(endpoint: Endpoint, docker: Settings, is_mirror: bool) -> Endpoint:
    if endpoint.is_local or not docker.is_insecure(endpoint.host):
        return endpoint
    return replace(endpoint, verifies=False) if is_mirror else _as_insecure(endpoint)


def _as_insecure(endpoint: Endpoint) -> Endpoint:
    return replace(endpoint, url=endpoint.url.replace("https:", "http:"), verifies=False, may_have_tls=True)


# ---- podman


def _podman_endpoints(domain: str, path: str, environment: Mapping[str, str]) -> Iterator[Endpoint]:
    found = [each for each in _registries(environment) if _prefix_matches(each, f"{domain}/{path}")]
    if not found:
        return
    settings = max(found, key=lambda each: len(_prefix(each)))
    if settings.get("blocked"):
        raise PullFailed(f"registry {domain} is blocked in registries.conf")
    for mirror in settings.get("mirror") or ():
        yield _placed(mirror, _prefix(settings), domain, path)
    yield _placed(settings, _prefix(settings), domain, path)


def _registries(environment: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Yield the registry entries of registries.conf. The user's configuration replaces the machine's."""
    for directory in (_config_home(environment) / "containers", Path("/etc/containers")):
        if not _is_for_us(directory):
            continue
        files = [directory / "registries.conf", *sorted(directory.glob("registries.conf.d/*.conf"))]
        if any(map(_is_for_us, files)):
            for file in files:
                yield from _read(file).get("registry") or ()
            return


def _prefix(settings: dict[str, Any]) -> str:
    return str(settings.get("prefix") or settings.get("location") or "")


def _prefix_matches(settings: dict[str, Any], name: str) -> bool:
    prefix = _prefix(settings)
    if prefix.startswith("*."):
        return name.partition("/")[0].partition(":")[0].endswith(prefix[1:])
    return bool(prefix) and (name == prefix or name.startswith(prefix.rstrip("/") + "/"))


def _placed(settings: dict[str, Any], prefix: str, domain: str, path: str) -> Endpoint:
    """Build the endpoint for an entry of registries.conf. Its `location` replaces the prefix in the
    image's name.
    """
    location, name = str(settings.get("location") or ""), f"{domain}/{path}"
    if location and not prefix.startswith("*."):
        name = location + name[len(prefix) :]
    host, _, rest = name.partition("/")
    made = _default_endpoint(host, rest)
    if settings.get("insecure"):
        made = _as_insecure(made)
    tags = settings.get("pull-from-mirror", "all") != "digest-only"
    return replace(made, resolves=tags)


def _read(file: Path) -> dict[str, Any]:
    try:
        text = file.read_text()
        import tomllib  # seldom needed, and every process of a cluster would hold it

        return tomllib.loads(text)
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise PullFailed(f"cannot read {file}: {error}") from error
