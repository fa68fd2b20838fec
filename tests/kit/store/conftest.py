from tests.store import tls_files
from tests.store.members import in_process  # noqa: F401
from tests.support.virtual_time import pytest_asyncio_loop_factories, virtual_time  # noqa: F401

tls = tls_files.tls
