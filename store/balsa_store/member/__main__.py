"""`python -m balsa_store.api` is `balsa store`."""

import sys

from balsa_store.member.main import main

sys.exit(main(sys.argv[1:]))
