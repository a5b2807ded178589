# Prints the method by which a job could get a private network, judging by the host's settings.
release=$(uname -r) scope=$(cat /proc/sys/kernel/yama/ptrace_scope 2>/dev/null) why=
case $release in [0-4].* | 5.[0-8].*) why="Linux $release is older than 5.9" ;; esac
[ "${scope:-0}" -lt 2 ] || why="kernel.yama.ptrace_scope is $scope"
[ -n "$why" ] || grep -qs user_notif /proc/sys/kernel/seccomp/actions_avail || why="the kernel has no seccomp notification"
if [ "$(uname -s)" != Linux ]; then
	echo "network none the host does not run Linux"
elif [ -z "$why" ]; then
	echo "network seccomp"
elif ! command -v nsenter >/dev/null; then
	echo "network none $why, and the command nsenter is missing"
elif unshare -Urn true 2>/dev/null; then
	echo "network namespaces"
else
	echo "network none $why, and users may not create namespaces"
fi
