import java.io.*;
import java.net.*;

/** A member whose join event has the data "PORT SECRET". A connection to it starts with a line that contains the secret. */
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

    /** Sends a request and returns the reply, or null if the call fails. */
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
