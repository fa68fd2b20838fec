"""`balsa up` says when it has built an image that nothing runs."""

import pytest

from cluster.application import unused_images
from cluster.cluster_file.description import Build

UNUSED = "web was built, but no `image:` of the manifests names it"


def pod(image):
    return {"kind": "Pod", "metadata": {"name": "web"}, "spec": {"containers": [{"image": image}]}}


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("web:latest", []),
        ("web:1.0", [f"{UNUSED}; in pod/web, change `image: web:1.0` to `image: web`"]),
        ("a.test/b/web", [f"{UNUSED}; in pod/web, change `image: a.test/b/web` to `image: web`"]),
        ("redis", [UNUSED]),
        ("NO NAME", [UNUSED]),
    ],
)
def test_the_line_to_change_is_shown(tmp_path, image, expected):
    assert list(unused_images.warnings([Build("web", tmp_path)], [pod(image)])) == expected


def test_a_base_is_used_and_without_manifests_nothing_is_known(tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM base")
    built = [Build("base", tmp_path), Build("web", tmp_path)]
    assert not list(unused_images.warnings(built, [pod("web")]))
    assert not list(unused_images.warnings(built, []))
