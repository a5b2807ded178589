# gat_start PID: prints the start time of a process, in clock ticks since boot.
gat_start() {
	read -r gat_l <"/proc/$1/stat" || return 1
	set -- ${gat_l##*)}
	echo "${20}"
} 2>/dev/null

# gat_sweep PARENT: removes the private directories of the user's killed jobs from
# PARENT. A name contains the host, the PID namespace, and the script's PID and start
# time. A directory that is still some process's working directory is skipped.
gat_sweep() {
	for gat_d in "$1/gat-$gat_me-"*; do
		gat_l=${gat_d##*"/gat-$gat_me-"}
		case $gat_l in
		*[!0-9-]* | *-*-* | -* | *-) continue ;;
		*-*) ;;
		*) continue ;;
		esac
		[ "$(gat_start "${gat_l%-*}")" != "${gat_l#*-}" ] || continue
		gat_l=$(gat_enter "$gat_d" && pwd -P) || continue
		case $(ls -l /proc/[0-9]*/cwd) in
		*" $gat_l" | *" $gat_l$gat_nl"* | *" $gat_l/"*) ;;
		*) gat_remove "$gat_d" ;;
		esac
	done
} 2>/dev/null

# gat_try PARENT KIB: creates the private directory gat_dir in PARENT. Fails unless
# it has KIB of free space and allows programs to run.
gat_try() {
	[ -d "$1" ] && [ -w "$1" ] && [ -z "$(gat_open "$1")" ] || return 1
	gat_n=$$-$(date +%s)
	gat_me=$(id -u)-$(uname -n)
	gat_l=$(readlink /proc/self/ns/pid | tr -dc 0-9)
	if gat_s=$(gat_start $$) && [ -n "$gat_s" ] && [ -n "$gat_l" ]; then
		gat_me=$gat_me-$gat_l gat_n=$$-$gat_s
		gat_sweep "${1%/}"
	fi
	gat_dir=${1%/}/gat-$gat_me-$gat_n
	mkdir -m 700 "$gat_dir" || return 1
	(
		gat_enter "$gat_dir" || exit
		printf '#!/bin/sh\nexit 7\n' >./probe && chmod 700 ./probe && ./probe
		gat_s=$?
		rm -f ./probe
		gat_free=$(df -Pk . | awk 'NR==2 {print $4}')
		[ "$gat_s" -eq 7 ] && [ "${gat_free:-999999999}" -ge "$2" ]
	) && return 0
	rmdir "$gat_dir"
	return 1
} 2>/dev/null

# gat_base64: decodes its input.
gat_base64() {
	if command -v base64 >/dev/null 2>&1; then
		base64 -d
	elif command -v openssl >/dev/null 2>&1; then
		openssl base64 -d
	elif command -v perl >/dev/null 2>&1; then
		perl -MMIME::Base64 -ne 'print decode_base64($_)'
	else
		python3 -c 'import base64,sys; sys.stdout.buffer.write(base64.b64decode(sys.stdin.read()))'
	fi
}

# gat_put NAME MODE SIZE: decodes and decompresses its input into a file.
gat_put() {
	(umask 077 && gat_base64 | gzip -dc >"$gat_dir/$1") 2>/dev/null && [ "$(($(wc -c <"$gat_dir/$1") + 0))" -eq "$3" ] && chmod "$2" "$gat_dir/$1"
}

# gat_fail STATUS: removes gat_dir and exits. It ignores signals, because schedulers
# signal every process of a job repeatedly. The command may have removed gat_dir, and
# another user may have created it again.
gat_fail() {
	trap '' TERM HUP INT USR1 USR2 PIPE
	trap - 0
	PATH=$gat_path
	if [ -n "$gat_dir" ] && gat_enter "$gat_dir" && cd /; then
		gat_remove "$gat_dir" >&2
	fi
	exit "$1"
}

# gat_run COMMAND...: runs the command in gat_dir, which is the current directory, then removes it.
# A forked shell loses signals until it has reset its traps, so it checks for the
# marker file of gat_pass.
gat_run() {
	gat_catch
	exec 4<&0
	{ [ ! -e ./.signal ] || exit 143; exec "$@"; } <&4 4<&- &
	gat_wait $!
	gat_fail "$gat_s"
}

# Until the command starts, a signal or a fatal shell error cleans up and ends the job.
trap 'gat_fail $?' 0
trap 'gat_fail 143' TERM HUP INT USR1 USR2
