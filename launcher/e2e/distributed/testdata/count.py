"""Two workers count in turns over one connection, until it is reset."""
import socket, time

if socket.gethostname() == "worker-0":
    c, _ = socket.create_server(("", 7)).accept()
else:
    while (c := socket.socket()).connect_ex(("worker-0", 7)):
        time.sleep(0.1)
try:
    lines = c.makefile()
    for n in range(10**6):
        c.sendall(b"%d\n" % n)
        assert int(lines.readline()) == n
        print(n, flush=True)
        time.sleep(0.2)
except ConnectionResetError:
    print("reset")
