# Install packages in an overlay on the root file system $1. The other arguments are the packages.
# The result is the overlay's upper directory, ./files.
mkdir files work root
unshare --mount --uts --ipc --pid --fork --propagation private sh -ec '
mount -t overlay -o "lowerdir=$1,upperdir=$PWD/files,workdir=$PWD/work" overlay root
shift
cd root
mount -t proc -o ro proc proc
hostname localhost
cat /etc/hosts >etc/hosts
cat /etc/resolv.conf >etc/resolv.conf
printf "#!/bin/sh\nexit 101\n" >usr/sbin/policy-rc.d
chmod 755 usr/sbin/policy-rc.d
get() { chroot . env PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp apt-get "$@"; }
get install -y --no-install-recommends "$@" || {
	# Old package lists name versions that the archive no longer has.
	get update
	get install -y --no-install-recommends "$@"
}
get clean' layer "$@"
