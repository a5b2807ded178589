# zorilla_get TOOL HOST PORT executes TOOL to download the file pilot from the hub over
# HTTP. The secret URL is not passed as an argument, where ps would show it. Proxies
# are bypassed, because the hub is inside the site.
zorilla_get() {
	case $1 in
	curl) printf 'url = "http://%s:%s/%s"\n' "$2" "$3" "$zorilla_name" ;;
	wget) printf 'http://%s:%s/%s\n' "$2" "$3" "$zorilla_name" ;;
	nc) printf 'GET /%s HTTP/1.0\r\n\r\n' "$zorilla_name" ;;
	*) printf '%s\n' "$2" "$3" "$zorilla_name" "$zorilla_wait" ;;
	esac >request
	case $1 in
	curl) exec curl -q -K request -s -f --noproxy '*' --connect-timeout "$zorilla_wait" --speed-limit 1 --speed-time 60 -o pilot ;;
	wget) exec wget --no-config -q --no-proxy -t 1 --connect-timeout="$zorilla_wait" --read-timeout=60 -i request -O pilot ;;
	python3) exec python3 -c '
import shutil, socket, sys
host, port, name, wait = sys.stdin.read().split()
hub = socket.create_connection((host.strip("[]"), int(port)), int(wait))
hub.settimeout(60)
hub.sendall(("GET /%s HTTP/1.0\r\n\r\n" % name).encode())
answer = hub.makefile("rb")
while answer.readline().strip():
    pass
with open("pilot", "wb") as f:
    shutil.copyfileobj(answer, f)' <request ;;
	perl) exec perl -MIO::Socket::INET -e '
chomp(my ($host, $port, $name, $wait) = <STDIN>);
my $hub = IO::Socket::INET->new(PeerAddr => $host, PeerPort => $port, Timeout => $wait) or exit 1;
alarm 60;
print $hub "GET /$name HTTP/1.0\r\n\r\n";
while (<$hub>) { last if /^\r?\n/ }
open my $f, ">", "pilot" or exit 1;
binmode $f;
while (read $hub, my $part, 65536) { alarm 60; print $f $part }
close $f' <request ;;
	bash) exec $zorilla_limit bash --norc --noprofile -c '
{ read -r host; read -r port; read -r name; } <request
exec 3<>"/dev/tcp/$host/$port" || exit
printf "GET /%s HTTP/1.0\r\n\r\n" "$name" >&3
while read -r line <&3 && [ -n "${line%?}" ]; do :; done
exec cat <&3 >pilot' ;;
	nc) $zorilla_limit nc "$2" "$3" <request | {
			while read -r zorilla_line && [ -n "${zorilla_line%?}" ]; do :; done
			exec cat >pilot
		} ;;
	esac
}

# zorilla_verify succeeds if the file pilot has the expected digest. It tries several
# tools, because a node may have only one of them. The first is the fastest.
zorilla_verify() {
	[ -s pilot ] || return 1
	for zorilla_sum in 'openssl dgst -sha256' 'sha256sum' 'shasum -a 256' \
		'python3 -c "import hashlib, sys; print(hashlib.sha256(sys.stdin.buffer.read()).hexdigest())"' \
		'perl -MDigest::SHA=sha256_hex -e "undef $/; print sha256_hex(<STDIN>)"'; do
		case $(eval "$zorilla_sum" <pilot) in
		*"$zorilla_digest"*) return 0 ;;
		esac
	done
	return 1
}

# zorilla_fetch TOOL... tries each installed tool once with each address of the hub.
zorilla_fetch() {
	if [ -z "$zorilla_hubs" ]; then
		zorilla_verify
		return
	fi
	for zorilla_tool; do
		command -v "$zorilla_tool" >/dev/null || continue
		for zorilla_hub in $zorilla_hubs; do
			zorilla_get "$zorilla_tool" "${zorilla_hub%:*}" "${zorilla_hub##*:}" &
			zorilla_pid=$!
			wait "$zorilla_pid"
			zorilla_verify && return
			rm -f pilot
		done
	done
	return 1
}
