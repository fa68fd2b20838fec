"""An image's files reach its volume with their extended attributes."""

import os

from balsa_node.runtime.process.shim import copying


def test_a_label_that_selinux_refuses_does_not_cost_the_other_attributes(tmp_path, monkeypatch):
    def setxattr(_path, name, _value):
        if name == "security.selinux":
            raise PermissionError
        written.append(name)

    written = []
    monkeypatch.setattr(os, "listxattr", lambda _: ["security.selinux", "security.capability"])
    monkeypatch.setattr(os, "getxattr", lambda *_: b"value")
    monkeypatch.setattr(os, "setxattr", setxattr)
    copying.copy_directory(str(tmp_path), str(tmp_path))
    assert written == ["security.capability"]
