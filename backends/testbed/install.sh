# Install the Debian packages given as arguments without starting any daemon.
# A temporary policy-rc.d prevents daemons from starting. The original is restored afterwards.
policy=/usr/sbin/policy-rc.d
saved=$policy.zorilla-testbed

restore() {
	if [ -e "$saved" ]; then
		mv -f "$saved" "$policy"
	elif grep -qs zorilla-testbed "$policy"; then
		rm -f "$policy"
	fi
}

restore # in case the machine crashed during an earlier installation
trap restore EXIT
trap 'exit 1' TERM INT HUP
if [ -e "$policy" ]; then
	mv "$policy" "$saved" || exit 1
fi
printf '#!/bin/sh\n# zorilla-testbed: no daemon starts while packages are installed\nexit 101\n' >"$policy" &&
	chmod 755 "$policy" || exit 1

# By default, Grid Engine's package sets up a cluster for this machine's host name, and
# fails if that name does not resolve.
case " $* " in
*" gridengine-"*) echo "gridengine-common shared/gridengineconfig boolean false" | debconf-set-selections || exit 1 ;;
esac

dpkg --configure -a </dev/null
get() {
	apt-get install -y --no-install-recommends -o DPkg::Lock::Timeout=300 \
		-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@" </dev/null
}
get "$@" || {
	# Old package lists name versions that the archive no longer has.
	apt-get update -o DPkg::Lock::Timeout=300 </dev/null
	get "$@"
}
