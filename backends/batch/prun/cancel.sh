for gat_id; do
	gat_dir=$HOME/.gat-prun-$gat_id
	read -r gat_pid 2>/dev/null <"$gat_dir/pid" || continue
	read -r gat_host 2>/dev/null <"$gat_dir/host" || continue
	[ "$gat_host" = "$(uname -n)" ] || { echo "job $gat_id can be cancelled only on $gat_host, where it was started" >&2; gat_s=1; continue; }
	kill -INT -"$gat_pid" 2>/dev/null || continue
	setsid /bin/sh -c '
		sleep 2
		kill -TERM -"$1" && sleep 8 && kill -KILL -"$1"
		rm -f "${2:?}"/* && rmdir "$2"
	' gat-cancel "$gat_pid" "$gat_dir" </dev/null >/dev/null 2>&1 &
done
exit ${gat_s:-0}
