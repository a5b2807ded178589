# Runs commands on a login node for one client; see session.go for the protocol. The job's script defines
# CLIENT and SERVER, the secrets with which the two sides identify themselves. Works with Python 3.6.
import hmac, os, queue, socket, struct, subprocess, threading, time

SILENCE = 60  # seconds without the client after which the relay exits
HEARTBEAT = 10  # seconds between heartbeats
MAX_STRANGERS = 128  # connections that have not yet sent the secret
MAX_FRAME, WINDOW, CREDIT = 32 << 10, 2 << 20, 256 << 10  # bytes, as in session.go


def spawn(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


class Stream:
    def __init__(self, conn):
        self.conn, self.input, self.lock = conn, conn.makefile("rb"), threading.Lock()

    def receive(self):
        """Returns the kind and the data of a frame. The kind is None at the end of the stream."""
        try:
            kind, size = struct.unpack(">cH", self.input.read(3))
            data = self.input.read(size)
        except (OSError, struct.error):
            return None, b""
        return (kind, data) if len(data) == size else (None, b"")

    def send(self, kind, data=b""):
        """Sends a frame, and reports whether that succeeded."""
        try:
            with self.lock:
                self.conn.sendall(struct.pack(">cH", kind, len(data)) + data)
        except OSError:
            return False
        return True


class Guard:
    """Kills a command's process group. It is a separate process, so that it also does so if the relay ends first."""

    # SIGTERM lets a file transfer remove its partial file.
    SCRIPT = 'trap "" HUP TERM; read -r line || { kill -TERM "-$0" && sleep 2 && kill -KILL "-$0"; }'

    def __init__(self, group):
        null = subprocess.DEVNULL
        self.process = subprocess.Popen(["/bin/sh", "-c", self.SCRIPT, str(group)], stdin=subprocess.PIPE, stdout=null, stderr=null, start_new_session=True)
        self.lock = threading.Lock()

    def end(self, kill):
        """Ends the guard. Only the first call has an effect."""
        with self.lock:
            if self.process.returncode is None:
                self.process.communicate(b"" if kill else b"\n")


def copy_output(pipe, stream, kind, credits):
    allowance = WINDOW
    with pipe:
        while True:
            data = pipe.read(MAX_FRAME)
            if allowance < len(data):
                if not credits.get():
                    return
                allowance += CREDIT
            allowance -= len(data)
            if not stream.send(kind, data) or not data:
                return


def copy_input(frames, stream, pipe):
    """Input that the command no longer accepts is discarded."""
    consumed = 0
    with pipe:
        for data in iter(frames.get, b""):
            consumed += len(data)
            try:
                while data:
                    data = data[pipe.write(data):]
            except OSError:
                pass
            if consumed >= CREDIT:
                consumed -= CREDIT
                stream.send(b"c", b"i")


def distribute(stream, frames, credits, guard):
    """Reads the stream to its end, and then kills the command if it still runs."""
    for kind, data in iter(stream.receive, (None, b"")):
        if kind == b"c":
            credits[data].put(True)
        else:
            frames.put(data)
    guard.end(kill=True)
    frames.put(b"")
    for waiting in credits.values():
        waiting.put(False)


def execute(stream, command):
    pipe = subprocess.PIPE
    process = subprocess.Popen([b"/bin/sh", b"-c", command], bufsize=0, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True)
    frames, credits = queue.Queue(), {b"o": queue.Queue(), b"e": queue.Queue()}
    guard = Guard(process.pid)
    reader = spawn(distribute, stream, frames, credits, guard)
    spawn(copy_input, frames, stream, process.stdin)
    stdout = spawn(copy_output, process.stdout, stream, b"o", credits[b"o"])
    stderr = spawn(copy_output, process.stderr, stream, b"e", credits[b"e"])
    for thread in [stdout, stderr, spawn(process.wait)]:
        thread.join(HEARTBEAT)
        while thread.is_alive():
            stream.send(b"h")
            thread.join(HEARTBEAT)
    guard.end(kill=False)
    status = process.returncode
    stream.send(b"s", bytes([status if status >= 0 else 128 - status]))
    reader.join(SILENCE)  # the client closes first, so that no output is lost on the way


def serve(conn):
    with conn:
        conn.settimeout(SILENCE)
        conn.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream = Stream(conn)
        secret = stream.receive()[1]
        strangers.pop(conn, None)
        if not hmac.compare_digest(secret, CLIENT):
            return
        stream.send(b"a", SERVER)
        kind, data = stream.receive()
        if kind == b"x":
            conn.settimeout(None)
            execute(stream, data)
        elif kind == b"h":
            controlled.set()
            while stream.send(b"h") and stream.receive()[0] == b"h":
                pass
            finished.set()


def accept(listener):
    """Any user of the host can connect. The oldest silent connection is ended to make room for a new one."""
    while True:
        try:
            conn = listener.accept()[0]
            strangers[conn] = True
            spawn(serve, conn)
            for oldest in list(strangers)[:-MAX_STRANGERS]:
                if strangers.pop(oldest, None):
                    oldest.shutdown(socket.SHUT_RDWR)
        except (OSError, RuntimeError):  # out of descriptors or threads, or the oldest has just closed
            time.sleep(0.1)


strangers = {}  # in the order of arrival
controlled, finished = threading.Event(), threading.Event()
listener = socket.socket()
listener.bind(("127.0.0.1", 0))
listener.listen(64)
with open("port.new", "w") as file:
    file.write(str(listener.getsockname()[1]))
os.rename("port.new", "port")
os.chdir(os.environ["HOME"] if os.path.isdir(os.environ.get("HOME", "")) else "/")
spawn(accept, listener)
if controlled.wait(SILENCE):
    finished.wait()
