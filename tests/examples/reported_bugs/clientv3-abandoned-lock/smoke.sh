#!/bin/sh
# Runs a job on each replica in turn, and then on both at once.
job() { curl -fsS -m 10 "http://127.0.0.1:808$1/job"; }
job 1 && job 2 || exit
job 1 &
job 2 && wait $!
