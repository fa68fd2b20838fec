"""`python -m balsa_cluster` is the `balsa` command."""

import sys

from balsa_cluster.command import main

sys.exit(main())
