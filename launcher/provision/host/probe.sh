# Probes a host. It prints the platform, finds a private scratch directory in which programs
# can run, and checks for a cached pilot binary. It creates the session's directory with
# mode 0700. For the session "-" it leaves no files behind.
# Arguments: session, the site's scratch directory (may be empty), the lease in seconds,
# the BESIDE argument of guard (may be empty), then PLATFORM=DIGEST (SHA-256) for each
# available pilot binary, and cache=DIR if the site has a directory for its cache.
# With shared=seek it describes $SCRATCH. With programs=no the directory is only for data.
# The functions gat_enter, gat_open, holds_results and guard are defined above.
umask 077
session=$1 wanted=$2 lease=$3 beside=$4
shift 4
uid=$(id -u)
os=$(uname -s | tr 'A-Z' 'a-z')
case $(uname -m) in
x86_64 | amd64) arch=amd64 ;;
aarch64 | arm64) arch=arm64 ;;
*) arch=$(uname -m) ;;
esac
echo "platform $os/$arch"
echo "host $(uname -n)"
echo "uid $uid"
echo "homedir $HOME"
echo "from ${SSH_CONNECTION%% *}"
echo "cores $(OMP_NUM_THREADS= OMP_THREAD_LIMIT= nproc 2>/dev/null || getconf _NPROCESSORS_ONLN 2>/dev/null || echo 0)"
for tool in gzip sha256sum; do
	command -v $tool >/dev/null 2>&1 && echo "tool $tool"
done
# Print the administrator's policy file. The launcher parses it.
policy=/etc/zorilla/policy.toml
if [ -f $policy ] && [ -r $policy ]; then
	head -c 16385 $policy | awk '{print "policy " $0}'
elif [ -e $policy ]; then
	echo nopolicy
fi
digest= cache= finding= programs=yes
for pair in "$@"; do
	[ "${pair%%=*}" = "$os/$arch" ] && digest=${pair#*=}
	[ "${pair%%=*}" = cache ] && cache=${pair#*=}
	[ "$pair" = programs=no ] && programs=
	if [ "$pair" = shared=seek ] && [ -n "$SCRATCH" ]; then
		# A parallel file system may hang.
		echo "sitescratch $(timeout -s KILL 3 df -PT "$SCRATCH/." 2>/dev/null | awk 'NR==2 {print $2}') $SCRATCH"
	fi
done

# intact FILE succeeds if FILE has the pilot's digest.
# OpenSSL is several times as fast as most builds of sha256sum.
intact() {
	sum=$(openssl dgst -sha256 -r <"$1" || sha256sum <"$1")
	[ "${sum%% *}" = "$digest" ]
} 2>/dev/null

# plain PATH succeeds if PATH has none of the characters that package sessiondir counts as special.
plain() {
	[ "$(printf %s "$1" | LC_ALL=C tr -d '\001-\042$&-*:;<>?\133-\136`{|}\177')" = "$1" ]
}

# enter_base PARENT enters the user's directory below PARENT and sets base to its path, or prints
# why it cannot. It creates the directory if necessary. If another user has taken the usual name,
# it adds a random suffix.
enter_base() {
	usual=${1%/}/zorilla-$uid
	# A session that has had to use a suffix keeps it, because its hub may still run there.
	for base in "$usual".????????; do
		gat_enter "$base" && [ -d "./s-$session" ] && return
	done

	base=$usual
	if [ "$session" = - ] && [ ! -e "$base" ]; then
		base=$base.$$ # removed again immediately, so other runs must not use it
	fi
	if ! mkdir -m 700 "$base" 2>/dev/null; then
		for base in "$usual" "$usual".????????; do
			gat_enter "$base" && return
		done
		[ -w "$1" ] || { echo "$1: not writable"; return 1; }
		base=$(mktemp -d "$usual.XXXXXXXX" 2>/dev/null) || { echo "$1: cannot create a directory"; return 1; }
	fi

	gat_enter "$base" && return
	rmdir "$base" 2>/dev/null
	echo "$1: a new directory there is not private"
	return 1
}

# own PARENT prints "base DIR" if the user's directory below PARENT is usable.
# Otherwise it prints the reason. Call it in a subshell.
own() {
	[ -d "$1" ] || { echo "$1: no such directory"; return; }
	case $1 in /*) ;; *) echo "$1: not an absolute path"; return ;; esac
	for name in "$1" "$(cd "$1" 2>/dev/null && pwd -P)"; do
		plain "$name" || { echo "$name: the path has a character that is special in shell commands or patterns"; return; }
	done
	why=$(gat_open "$1")
	[ -z "$why" ] || { echo "$why"; return; }

	base= probe=
	# Clean up after a signal. Ignore SIGPIPE: the shell first reports its killed child to a closed pipe.
	trap '' PIPE
	trap 'rm -f "$probe"; rmdir "$base" 2>/dev/null; exit 1' HUP INT TERM
	enter_base "$1" || return

	probe=./.probe.$session.$$ # find.sh removes it after a SIGKILL
	if [ -z "$programs" ] && [ -d "./s-$session" ]; then
		: # results may wait there, even if they have filled the disk
	elif ! { printf '#!/bin/sh\nexit 7\n' | cat >"$probe"; } 2>/dev/null; then # NFS reports an exceeded quota at close, which cat checks
		why="cannot write (disk full?)"
	else
		if [ -n "$programs" ]; then
			chmod 700 "$probe"
			"$probe" 2>/dev/null
			[ $? -eq 7 ] || why="programs cannot run there (noexec)"
		fi
		free=$(df -Pk . 2>/dev/null | awk 'NR==2 {print $4}')
		[ -n "$why" ] || [ "${free:-999999}" -ge 32768 ] || why="only $free KiB free"
	fi
	rm -f "$probe"
	if [ -n "$why" ]; then
		rmdir "$base" 2>/dev/null
		echo "$base: $why"
		return
	fi
	echo "base $base"
}

# disk_info DIR PATH prints the free space in KiB and the file system type of DIR, and whether
# its absolute PATH is in the home directory.
disk_info() {
	echo "free $(df -Pk "$1" 2>/dev/null | awk 'NR==2 {print $4}')"
	kind=$(df -PT "$1" 2>/dev/null | awk 'NR==2 {print $2}')
	[ -n "$kind" ] || kind=$(stat -f -c %T "$1" 2>/dev/null)
	echo "fs $kind"
	case $2/ in "${HOME:-/nowhere}"/*) echo home ;; esac
}

# check_cache prints the result of own for the directory of the cache. It leaves no files.
check_cache() {
	[ -n "$cache" ] || return 0
	found=$(session=-; own "$cache")
	case $found in "base "*) rmdir "${found#base }" 2>/dev/null ;; esac
	echo "cache ${found%.$$}"
}

# find_pilot prints the name of the cached pilot binary in the current directory, if there is one.
find_pilot() {
	if [ -z "$digest" ]; then
		for kept in ./pilot-*; do [ -f "$kept" ] && echo unchecked && break; done
	elif [ -f "./pilot-$digest" ] && [ -x "./pilot-$digest" ] && intact "./pilot-$digest"; then
		touch "./pilot-$digest" # mark the cached binary as recently used
		echo "pilot pilot-$digest"
	fi
}

# list_waiting prints the other sessions that have undelivered results in the current directory.
# A session without a guard has had no launcher, hub or pilot for a while.
list_waiting() {
	for other in ./s-????????; do
		[ "$other" != "./s-$session" ] && holds_results "$other" || continue
		set -- "$other"/guard-*
		if [ -f "$1" ]; then echo "held ${other#./s-}"; else echo "unattended ${other#./s-}"; fi
	done
}

if [ -n "$wanted" ]; then
	set -- "$wanted"
else
	set -- ${TMPDIR:+"$TMPDIR"} /tmp /var/tmp /dev/shm ${XDG_RUNTIME_DIR:+"$XDG_RUNTIME_DIR"}
fi
for parent in "$@"; do
	# The home directory may be small and shared by many hosts, so it is not scratch space by default.
	case $parent/ in "${HOME:-/nowhere}"/*) [ -n "$wanted" ] || continue ;; esac
	base=$(own "$parent")
	case $base in
	"base "*) base=${base#base } ;;
	*) echo "refused $base"; continue ;;
	esac
	if [ "$session" = - ]; then
		rmdir "$base" 2>/dev/null
		disk_info "$parent" "$parent"
		echo "base ${base%.$$}"
		break
	fi
	if ! { gat_enter "$base" && (mkdir -m 700 "./s-$session"; gat_enter "./s-$session"); } 2>/dev/null; then
		rmdir "$base" 2>/dev/null
		echo "refused $base/s-$session: cannot create a private directory"
		continue
	fi
	guard "$base/s-$session" "$lease" "$beside"
	if [ -n "$programs" ]; then
		find_pilot &
		finding=$!
	fi
	disk_info . "$base"
	list_waiting
	echo "base $base"
	break
done
check_cache
[ -z "$finding" ] || wait "$finding"
exit 0
