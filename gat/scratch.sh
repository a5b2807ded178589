gat_open() (
	case $1 in
	/*) gat_rest=$1/ ;;
	*) gat_rest=$(pwd -P)/$1/ ;;
	esac
	gat_d= gat_links=0
	set -- /
	while [ -n "$gat_rest" ]; do
		gat_n=${gat_rest%%/*} gat_rest=${gat_rest#*/}
		case $gat_n in
		'' | .) continue ;;
		..) gat_d=${gat_d%/*}; continue ;;
		esac
		set -- "$@" "$gat_d/$gat_n"
		[ -h "$gat_d/$gat_n" ] || { gat_d=$gat_d/$gat_n; continue; }
		gat_links=$((gat_links + 1))
		[ $gat_links -le 40 ] && gat_l=$(readlink "$gat_d/$gat_n") || { echo "$gat_d/$gat_n: cannot follow the link"; return; }
		case $gat_l in /*) gat_d= ;; esac
		gat_rest=$gat_l/$gat_rest
	done
	gat_l=$(LC_ALL=C ls -ldn "$@") || { echo "$gat_d: cannot list its parents"; return; }
	gat_us=
	printf '%s\n' "$gat_l" | while read -r gat_l gat_n gat_u gat_g gat_n gat_n gat_n gat_n gat_d; do
		case ${gat_us:=" 0 $gat_u $(id -u) "} in
		*" $gat_u "*) ;;
		*) echo "${gat_d%% -> *}: belongs to another user (uid $gat_u), who can replace its contents"; break ;;
		esac
		case $gat_l in
		l*) continue ;;
		????????w[!tT]*) ;;
		?????w???[!tT]*) case " $(id -G) " in *" $gat_g "*) continue ;; esac ;;
		*) continue ;;
		esac
		echo "$gat_d: other users can rename its contents, because it has no sticky bit ($gat_l)"
		break
	done
) 2>/dev/null
gat_temp() {
	[ -n "${TMPDIR-}" ] && [ -z "$(gat_open "$TMPDIR")" ] && printf '%s\n' "$TMPDIR" || echo /tmp
}
