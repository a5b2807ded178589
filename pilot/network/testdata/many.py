"""many.py N: worker 0 is an echo server. Any other worker opens N connections and leaves them open."""
import resource, selectors, socket, sys, time

# Connections that are opened at once. They exceed the pilot's queues, but each has only two minutes to succeed.
BATCH = 500

resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
n, events = int(sys.argv[1]), selectors.DefaultSelector()
if socket.gethostname() == "worker-0":
    listener = socket.create_server(("", 7), backlog=4096)
    events.register(listener, selectors.EVENT_READ)
    print("listens", flush=True)
    while True:
        for key, _ in events.select():
            c = key.fileobj
            if c is listener:
                events.register(c.accept()[0], selectors.EVENT_READ)
            elif not c.send(c.recv(9)):
                sys.exit()

server = (socket.gethostbyname("worker-0"), 7)
sockets = [socket.socket() for _ in range(n)]
while sockets[0].connect_ex(server):
    time.sleep(0.1)
connected = sockets[:1]
for end in range(BATCH, n + BATCH, BATCH):
    for s in sockets[max(end - BATCH, 1) : end]:
        s.setblocking(False)
        s.connect_ex(server)
        events.register(s, selectors.EVENT_WRITE)
    while events.get_map():
        for key, _ in events.select():
            events.unregister(key.fileobj)
            try:
                key.fileobj.getpeername()
                connected.append(key.fileobj)
            except OSError:
                pass
    if end <= n:
        print(end, "tried", flush=True)
for s in connected:
    s.setblocking(True)
    s.send(b"x")
print(sum(s.recv(9) == b"x" for s in connected), "answered,", n - len(connected), "refused", flush=True)
