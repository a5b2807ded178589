# Workers reach each other and the membership service. A sandbox with namespaces reaches nothing else.
cat >talk.py <<'END'
import os, socket, sys, time
open(os.environ["ZORILLA_HOSTS"]).read()
open(os.environ["ZORILLA_POOL_TOKEN_FILE"]).read()
if os.environ["ZORILLA_RANK"] == "0":
    print(socket.create_server(("", 7000)).accept()[0].recv(5).decode())
    sys.exit()
if socket.socket().connect_ex((sys.argv[1], 22)) == 0:
    print("outside")
while (s := socket.socket()).connect_ex(("worker-0", 7000)):
    time.sleep(0.1)
s.send(b"hello")
END
zorilla run $FLAGS -n 2 --network job python3 talk.py "$HOST" | sort | xargs >said
case $LEVEL in
full | namespaces) [ "$(cat said)" = hello ] ;;
*) [ "$(cat said)" = "hello outside" ] ;;
esac
[ -z "$LEVEL" ] || zorilla run $FLAGS --allow-network -n 2 --network job python3 talk.py "$HOST" | grep outside
