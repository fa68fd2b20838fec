"""exec and attach with the caller's streams, as every runtime has them, over containerd's streaming server."""

from __future__ import annotations

import pytest

from tests.node.runtime.test_streams import *  # noqa: F403

pytestmark = pytest.mark.integration
