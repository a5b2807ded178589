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

# Drive D: has only the module, so that a test cannot reach the files of Linux by a path such as /bin/sh.
# The module keeps its path, because the program has the paths of its source files.
module=$(pwd -P)
until [ -e "$module/go.mod" ]; do module=$(dirname "$module") && [ "$module" != / ] || exit 2; done
mkdir -p "/run/d$module"
mount --bind "$module" "/run/d$module"
ln -s /run/d /run/prefix/dosdevices/d:
cd "/run/d$(pwd -P)"

# A program can create a hard link to itself in its temporary directory only if both are on one drive.
program=/run/c/users/tester/$(basename "$1")
cp "$1" "$program"
shift

# This shell remains process 1, because it must reap the orphans. The testbed does not run on Windows.
env -u ZORILLA_TESTBED -u ZORILLA_LONG -u SHELL -u HOME /run/prefix/wine "$program" "$@"
