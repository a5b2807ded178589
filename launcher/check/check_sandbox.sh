# Prints the level of sandbox that the host can provide. Ubuntu lets a user create a
# namespace and then forbids mounts in it, so the test mounts /proc.
namespaces=$(unshare -Urmnpf --mount-proc echo yes 2>/dev/null) landlock=
if [ "$(uname -s)" = Linux ]; then
	# System call 444 is landlock_create_ruleset, which returns the version for the flag 1.
	if command -v perl >/dev/null; then
		landlock=$(perl -e 'print "yes" if syscall(444, 0, 0, 1) > 0')
	elif grep -qs landlock /sys/kernel/security/lsm; then
		landlock=yes
	fi
fi
case $namespaces,$landlock in
yes,yes) echo "sandbox full" ;;
yes,) echo "sandbox namespaces" ;;
,yes) echo "sandbox landlock" ;;
*) echo "sandbox none" ;;
esac
