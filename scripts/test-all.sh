#!/bin/sh
# Runs the four tiers of tests one after the other, and names those that failed.
# The arguments go to pytest. PARALLEL has pytest's flags for the tiers that can use several workers.
export BALSA_TEST_EVERY_KUBECTL=1
NO_TEST_CHOSEN=5 # This is pytest's exit status if the arguments choose no test of a tier.

failed=
for tier in quick integration e2e upgrade; do
  # shellcheck disable=SC2086 # PARALLEL holds several flags.
  case $tier in
    e2e) .venv/bin/python -m tests.support.rootless_first --all-tiers "$@" ;;
    upgrade) .venv/bin/pytest --tier=$tier --all-tiers "$@" ;;
    *) .venv/bin/pytest --tier=$tier --all-tiers $PARALLEL "$@" ;;
  esac || [ $? = $NO_TEST_CHOSEN ] || failed="$failed $tier"
done

if [ -n "$failed" ]; then
  echo "tiers that failed:$failed" >&2
  exit 1
fi
