#!/bin/sh
# usage: CGO_ENABLED=0 GOOS=windows go test -exec "$PWD/backends/testbed/wine/exec.sh" PACKAGE...
#
# Runs a Windows program on a new Windows system, as root on Debian. The system has its own processes and
# network, and its drive C: is in memory. Nothing is left of it when the program or the caller ends.
set -eu
[ $$ = 1 ] || exec setpriv --pdeathsig KILL unshare --net --pid --fork --mount-proc --kill-child "$0" "$@"

ip link set lo up
mount -t tmpfs wine /run
mkdir /run/prefix /run/c
"$(dirname "$0")/boot.sh" /run/prefix /run/c tester

# A program can create a hard link to itself in its temporary directory only if both are on one drive.
program=/run/c/users/tester/$(basename "$1")
cp "$1" "$program"
shift

# This shell remains process 1, because it must reap the orphans. The testbed does not run on Windows.
env -u ZORILLA_TESTBED -u ZORILLA_LONG /run/prefix/wine "$program" "$@"
