# A running worker offers live files, a shell and its ports, and reaches a shared port.
echo shared >page
python3 -m http.server --bind 127.0.0.1 8111 &
trap "kill $!" EXIT
cat >serve.py <<'END'
import os, time, urllib.request
while True:
    try:
        open("live", "wb").write(urllib.request.urlopen("http://localhost:8111/page").read())
        break
    except OSError:
        time.sleep(0.1)
while not os.path.exists("stop"):
    time.sleep(0.1)
END
zorilla run $FLAGS --out out --share 8111 --live live python3 serve.py &
run=$!
until grep -qs shared out/worker-0/live; do kill -0 $run; sleep 0.1; done
zorilla shell out 0 sh -c 'cat live; ! ls /home/alice/.ssh' | grep shared
if [ "$LEVEL" != landlock ]; then # a sandbox without namespaces cannot listen
	zorilla shell out 0 python3 -m http.server 8222 &
	zorilla forward out 8222 &
	until python3 -c 'import urllib.request as r; r.urlopen("http://localhost:8222/live")' 2>/dev/null; do kill -0 $!; sleep 0.1; done
fi
zorilla shell out 0 touch stop || true # the worker may end the shell
wait $run
