# A running worker offers live files, a shell and its ports, and reaches a shared port.
free_port() { python3 -c 'import socket; print(socket.create_server(("", 0)).getsockname()[1])'; }
poll() (set +x; until "$@" 2>/dev/null; do kill -0 $!; sleep 0.1; done)
shared=$(free_port) forwarded=$(free_port)
echo shared >page
python3 -m http.server --bind 127.0.0.1 $shared &
cat >serve.py <<'END'
import os, sys, time, urllib.request
while True:
    try:
        open("live", "wb").write(urllib.request.urlopen(f"http://localhost:{sys.argv[1]}/page").read())
        break
    except OSError:
        time.sleep(0.1)
while not os.path.exists("stop"):
    time.sleep(0.1)
END
zorilla run $FLAGS ${LEVEL:+--allow-shell} --share $shared --live live python3 serve.py $shared &
run=$!
poll grep -q shared zorilla-last/worker-0/live
zorilla shell zorilla-last 0 sh -c 'cat live; ls /home/alice/.ssh' | xargs | grep -x shared
if [ "$LEVEL" != landlock ] || [ "$DRIVER" = vm ]; then # a sandbox without namespaces cannot listen
	zorilla shell zorilla-last 0 python3 -m http.server $forwarded &
	zorilla forward zorilla-last $forwarded &
	poll python3 -c "import urllib.request as r; r.urlopen('http://localhost:$forwarded/live')"
fi
zorilla shell zorilla-last 0 touch stop || true # the worker may end the shell
wait $run

# A sandbox has no shell unless the job allows it.
[ -n "$LEVEL" ] || exit 0
zorilla run $FLAGS --live ready sh -c 'echo ready >ready; exec sleep 600' &
poll grep -q ready zorilla-last/worker-0/ready
zorilla shell zorilla-last 0 true 2>&1 | grep -e --allow-shell
zorilla cancel zorilla-last
wait $! || true
