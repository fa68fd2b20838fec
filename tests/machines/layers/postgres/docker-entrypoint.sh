#!/bin/sh -e
install -d -m 700 "$PGDATA"
chown -R postgres "$PGDATA" /run/postgresql
[ -e "$PGDATA/PG_VERSION" ] || gosu postgres initdb --auth=trust
exec gosu postgres "$@"
