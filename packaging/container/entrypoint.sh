#!/bin/sh
# Runs the given command. If the first argument is a flag, the command is dsdbd.
case ${1:--} in
-*) set -- dsdbd "$@" ;;
esac
exec "$@"
