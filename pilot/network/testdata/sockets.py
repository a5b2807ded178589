"""Checks the socket behaviour that programs rely on. Worker 0 is the server. Each other worker runs the checks and prints ok."""
import faulthandler, fcntl, os, signal, socket, struct, sys, threading
from socket import AF_INET6, SOCK_DGRAM, SOL_SOCKET

name, server = socket.gethostname(), "198.18.0.1"
me = socket.gethostbyname(name)
taken = int(sys.argv[1])  # a host program listens on this port, on all addresses


def same(got, want):
    assert got == want, f"{got!r:.200}, want {want!r:.200}"


def fails(error, f, *args):
    try:
        f(*args)
    except error:
        return
    raise AssertionError(f"{f.__name__}{args}: no {error.__name__}")


def background(f, *args):
    threading.Thread(target=f, args=args, daemon=True).start()


def talk(c, peer):
    with c:
        said = c.makefile("rb").read()
        if said == b"reset":
            c.setsockopt(SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        else:
            c.sendall(said or f"{peer[0]} {c.getsockname()[1]} {any_port}".encode())


def serve(listener):
    while True:
        background(talk, *listener.accept())


def ask(host, port, say=b""):
    with socket.create_connection((host, port)) as c:
        if host == "worker-0":
            same((c.getsockname()[0], c.getpeername()), (me, (server, port)))
        c.sendall(say)
        c.shutdown(socket.SHUT_WR)
        return c.makefile("rb").read()


def echo(u):
    while True:
        data, _, _, peer = u.recvmsg(65536)
        u.sendmsg([data[:1], data[1:]], [], 0, peer)


# All workers bind the same ports, even if they share a host.
listeners = [socket.create_server(("", port)) for port in (0, 80, 4711)]
any_port = listeners[0].getsockname()[1]
if socket.has_dualstack_ipv6():
    only_v6 = socket.create_server(("", 4711), family=AF_INET6)
    listeners.append(socket.create_server(("", 4712), family=AF_INET6, dualstack_ipv6=True))
for listener in listeners:
    background(serve, listener)
u = socket.socket(type=SOCK_DGRAM)
u.bind(("", 4711))
background(echo, u)
same(listeners[1].getsockname(), ("0.0.0.0", 80))
fails(OSError, socket.create_server, ("", 80))
if name == "worker-0":
    print("ok", flush=True)
    sys.exit(len(sys.stdin.read()))

faulthandler.dump_traceback_later(240, exit=True)  # print a traceback if a call hangs
same(socket.gethostbyaddr(server)[0], "worker-0")
fails(OSError, socket.create_server, (server, 0))
_, device = max(socket.if_nameindex())
same(socket.inet_ntoa(fcntl.ioctl(u, 0x8915, struct.pack("40s", device.encode()))[20:24]), me)

for port in (80, 4711, int(ask("worker-0", 80).split()[2])):
    same(ask("worker-0", port).decode().split()[:2], [me, str(port)])
if socket.has_dualstack_ipv6():
    same(ask("::ffff:" + server, 4712).decode().split()[0], "::ffff:" + me)
same(ask("localhost", 4711).decode(), f"127.0.0.1 4711 {any_port}")
much = os.urandom(3 << 20)
same(ask("worker-0", 4711, much), much)
fails(ConnectionResetError, ask, "worker-0", 4711, b"reset")

for address in ((server, 4713), (server, taken), ("198.18.7.7", 80), ("zorilla", 81), ("127.0.0.1", 5433)):
    fails(ConnectionRefusedError, socket.create_connection, address)
    fails(ConnectionRefusedError, socket.create_connection, address, 60)
background(serve, socket.create_server(("", taken)))
same(ask(name, taken, b"mine"), b"mine")
same(ask("zorilla", 80), b"host")
same(ask("localhost", 5432), b"host")
for host in sys.argv[2:]:  # an address of the host
    same(ask(host, taken), b"host")
    with socket.create_connection((host, taken), source_address=(me, 0)) as c:
        same(c.recv(9), b"host")

for host in (server, "127.0.0.1"):
    with socket.socket(type=SOCK_DGRAM) as s:
        for size in (0, 1, 65507):
            s.sendto(much[:size], (host, 4711))
            same(s.recvfrom(65536), (much[:size], (host, 4711)))
        s.connect((host, 4711))
        s.send(b"connected")
        same((s.recv(99), s.getpeername()), (b"connected", (host, 4711)))
with socket.socket(type=SOCK_DGRAM) as s:
    s.connect(("192.0.2.1", 53))
    same(s.getsockname()[0], me)

# A signal or a timeout interrupts a blocking call.
quiet = socket.create_server(("", 0))
signal.signal(signal.SIGALRM, lambda *_: (signal.signal(signal.SIGALRM, lambda *_: None), 1 / 0))
fails(ZeroDivisionError, lambda: (signal.setitimer(signal.ITIMER_REAL, 0.02, 1), quiet.accept()))  # the timer repeats, because the first signal may precede accept
signal.setitimer(signal.ITIMER_REAL, 0)
quiet.setsockopt(SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 0, 1000))
fails(BlockingIOError, quiet.accept)
print("ok")
