#!/bin/sh
# The server itself gives its directories to the user of its workers.
exec "$@"
