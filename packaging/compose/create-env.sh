#!/bin/sh
# Adds the secrets that compose.yaml requires to .env in the working directory. Existing values are kept.
set -eu
umask 077

touch .env
chmod go-rwx .env
[ -z "$(tail -c 1 .env)" ] || echo >>.env
for name in DSDB_CLUSTER_SECRET DSDB_ADMIN_PASSWORD DSDB_READ_USER_PASSWORD GRAFANA_ADMIN_PASSWORD; do
    grep -Eq "^ *(export +)?$name *[=:]" .env || echo "$name=$(od -An -N24 -tx1 /dev/urandom | tr -d ' \n')" >>.env
done
echo "The passwords are in $PWD/.env."
