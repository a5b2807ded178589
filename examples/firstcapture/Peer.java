import java.io.*;
import java.net.*;

/** A member as it has joined: its data are "PORT SECRET". A connection to it begins with the secret on a line. */
final class Peer {
    static final int TIMEOUT_MS = 10_000;

    final int id;
    final String site;
    private final String host;
    private final String[] data;
    private Socket socket;
    private InputStream in;

    Peer(String joined) throws IOException {
        id = Integer.parseInt(Pool.field(joined, "seq"));
        site = Pool.field(joined, "site");
        host = Pool.field(joined, "host");
        data = Pool.field(joined, "data").split(" ");
    }

    /** Returns the reply, or null when the call has failed. */
    synchronized Message call(Message request, int tasks) throws IOException {
        try {
            if (socket == null || socket.isClosed()) {
                socket = new Socket(Proxy.NO_PROXY);
                socket.connect(new InetSocketAddress(host, Integer.parseInt(data[0])), TIMEOUT_MS);
                socket.setSoTimeout(TIMEOUT_MS);
                socket.setTcpNoDelay(true);
                in = new BufferedInputStream(socket.getInputStream());
                socket.getOutputStream().write((data[1] + "\n").getBytes());
            }
            request.write(socket.getOutputStream());
            return Message.read(in, tasks);
        } catch (IOException e) {
            socket.close();
            return null;
        }
    }
}
