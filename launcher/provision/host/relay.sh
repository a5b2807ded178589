# Connects standard input and output to HOST PORT, using bash or nc.
if command -v bash >/dev/null 2>&1; then
	exec bash -c 'exec 3<>"/dev/tcp/$0/$1" || exit 1; cat <&3 & cat >&3; wait' "$1" "$2"
fi
command -v nc >/dev/null 2>&1 && exec nc "$1" "$2"
echo "the login host has neither bash nor nc" >&2
exit 127
