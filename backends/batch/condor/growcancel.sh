gat_e=$(condor_rm "$@" </dev/null 2>&1) && exit
gat_e=$(printf '%s\n' "$gat_e" | grep -v -E "$gat_gone")
[ -z "$gat_e" ] && exit
echo "$gat_e" >&2
exit 1
