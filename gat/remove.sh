# gat_remove PATH: removes PATH, which contains a slash, recursively and without following links.
# File systems that are mounted below it are unmounted or skipped, never emptied. It prints one
# line for each path that it cannot remove, at most three. If gat_tell is set and rm has
# -v, it writes a newline to standard error for every 100 files.
# The /bin/sh of macOS is bash 3.2, which needs both parentheses around a pattern inside $( ).
gat_remove() (
	cd -P "${1%/*}/" 2>/dev/null && gat_b=$(pwd -P 2>/dev/null) && [ -n "$gat_b" ] || return 0
	gat_b=${gat_b%/}
	gat_d=$gat_b/${1##*/}
	# Others may write to the parent of an absolute path, so no program may run there.
	case $1 in (/*) cd / && gat_b= || return 0 ;; esac
	gat_t='
'
	# The system's rm supports at most one of these options.
	gat_o=
	for gat_l in --one-file-system -x; do
		if [ -z "$gat_o" ] && rm -f $gat_l >/dev/null 2>&1; then gat_o=$gat_l; fi
	done
	if [ -r /proc/self/mountinfo ]; then
		gat_list
		[ -z "$gat_m" ] || gat_unmount
	elif [ -z "$gat_o" ]; then
		echo "$gat_d: cannot check whether a file system is mounted there"
		return 0
	fi
	gat_prune ".${gat_d#"$gat_b"}" | sed -n 1,3p
)

# gat_list: sets gat_m to the mounts at gat_d and below, a line each. The kernel writes
# spaces, tabs and backslashes in their paths as octal numbers.
gat_list() {
	gat_e=$(printf '%s\n' "$gat_d" | sed 's/\\/\\134/g; s/ /\\040/g; s/	/\\011/g')
	gat_m=$(grep -F -- " $gat_e" /proc/self/mountinfo | cut -d " " -f 5 | while read -r gat_l; do
		case $gat_l in
		("$gat_e" | "$gat_e"/*) ;;
		(*) continue ;;
		esac
		printf "$(printf '%s\n' "$gat_l" | sed 's/%/%%/g')\n"
	done)
}

# gat_unmount: unmounts the outermost mounts in gat_m, which detaches the nested ones too.
# Each is made private first. Otherwise unmounting below a bind mount would propagate to
# the bind mount's source.
gat_unmount() {
	gat_n=
	while [ -n "$gat_m" ] && [ "$gat_m" != "$gat_n" ]; do # mounts may be stacked
		gat_n=$gat_m
		printf '%s\n' "$gat_m" | while read -r gat_l; do
			gat_outer "$gat_l" || continue
			{ mount --make-rprivate "$gat_l" && umount -l "$gat_l"; } || fusermount3 -uz "$gat_l" || fusermount -uz "$gat_l" || umount "$gat_l"
		done >/dev/null 2>&1
		gat_list
	done
}

# gat_outer PATH: succeeds if PATH is gat_d or below it, and not inside a mount of gat_m.
gat_outer() {
	gat_p=$1
	while [ "$gat_p" != "$gat_d" ]; do
		case $gat_p in "$gat_d"/*) gat_p=${gat_p%/*} ;; *) return 1 ;; esac
		case $gat_t$gat_m$gat_t in *"$gat_t$gat_p$gat_t"*) return 1 ;; esac
	done
}

# gat_prune ./NAME: removes NAME, except for the mounts in gat_m and their parents.
# The current directory is gat_b.
gat_prune() {
	case $gat_t$gat_m$gat_t in
	*"$gat_t$gat_b${1#.}$gat_t"*)
		echo "$gat_b${1#.}: something is mounted there and cannot be unmounted"
		return
		;;
	*"$gat_t$gat_b${1#.}/"*)
		for gat_l in "$1"/* "$1"/.[!.]* "$1"/..?*; do
			gat_prune "$gat_l"
		done
		return
		;;
	esac
	if [ -n "$gat_tell" ]; then # if rm lacks -v, the next rm does the work
		rm -rf -v $gat_o "$1" 2>/dev/null | awk 'NR % 100 == 0 { system("echo >&2") }'
	fi
	rm -rf $gat_o "$1" 2>/dev/null && return
	# A program may have removed the permissions from its own directories.
	find "$1" -xdev -type d ! -perm -700 -exec chmod u+rwx {} \; 2>/dev/null
	LC_ALL=C rm -rf $gat_o "$1" 2>&1 | sed 's/^rm: //' | while IFS= read -r gat_l; do
		case $gat_l in
		(*./*) printf '%s\n' "${gat_l%%./*}$gat_b/${gat_l#*./}" ;;
		(*) printf '%s\n' "$gat_l" ;;
		esac
	done
}
