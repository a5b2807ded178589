# One worker has its files, standard streams, live files, a shell, forwarded and shared ports, and dies of its signal.
free_port() { python3 -c 'import socket; print(socket.create_server(("", 0)).getsockname()[1])'; }
poll() { until "$@" 2>/dev/null; do kill -0 $run; sleep 0.5; done; }
shared=$(free_port) forwarded=$(free_port)
mkdir served; echo shared >served/page; echo input >file; echo piped >stdin
python3 -m http.server --bind 127.0.0.1 --directory served $shared &
cat >work.sh <<END
cat file - >result
echo problem >&2
grep SigIgn /proc/self/status
httpd -p $forwarded
until wget -qO live http://localhost:$shared/page; do sleep 1; done
until [ -e stop ]; do sleep 1; done
kill -SEGV \$\$
END
zorilla run --image "$TINY" $FLAGS --share $shared --live live --stdin stdin sh work.sh &
run=$!
poll grep -q shared zorilla-last/worker-0/live
[ "$(zorilla shell zorilla-last 0 hostname)" = worker-0 ]
zorilla forward zorilla-last $forwarded &
poll python3 -c "import urllib.request as r; r.urlopen('http://localhost:$forwarded/live')"
zorilla shell zorilla-last 0 touch stop || true # the worker may end the shell
wait $run || status=$?
[ "$status" = 139 ]
[ "$(xargs <zorilla-last/worker-0/result)" = "input piped" ]
grep "SigIgn.*0000$" zorilla-last/worker-0/stdout
grep problem zorilla-last/worker-0/stderr
