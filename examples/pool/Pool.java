import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.util.Properties;
import java.util.regex.*;

/** A client for the pool, and an example of its use. To try it: zorilla run -n 3 java Pool.java */
public class Pool {
    private final String url, token;

    public Pool(String url, String tokenFile) throws IOException {
        this.url = url;
        token = new String(Files.readAllBytes(Paths.get(tokenFile)), UTF_8);
    }

    /** Sends a request and returns its event. If the pool rejects it, the exception's message starts with the HTTP status. */
    public String call(String request, String json) throws IOException {
        try (BufferedReader answer = open(request, json)) { return answer.readLine(); }
    }

    /** Returns a reader with one event per line. It ends when this member has left or the pool has terminated. */
    public BufferedReader events(int after) throws IOException { return open("events?after=" + after, null); }

    /** Returns a field of an event, or "". Properties decodes all JSON escapes except the one for backspace. */
    public static String field(String event, String name) throws IOException {
        Matcher m = Pattern.compile("[{,]\"" + name + "\":(?:(\\d+)|\"((?:[^\"\\\\]|\\\\.)*+))").matcher(event);
        if (!m.find()) return "";
        Properties p = new Properties();
        p.load(new StringReader("v=." + m.group(m.group(1) != null ? 1 : 2)));
        return p.getProperty("v").substring(1);
    }

    private BufferedReader open(String path, String body) throws IOException {
        HttpURLConnection c = (HttpURLConnection) URI.create(url + path).toURL().openConnection(Proxy.NO_PROXY);
        c.setRequestProperty("Authorization", "Bearer " + token);
        c.setDoOutput(body != null);
        if (body != null) c.getOutputStream().write(body.getBytes(UTF_8));
        boolean ok = c.getResponseCode() == 200;
        BufferedReader in = new BufferedReader(new InputStreamReader(ok ? c.getInputStream() : c.getErrorStream(), UTF_8));
        if (!ok) throw new IOException(c.getResponseCode() + " " + field(in.readLine(), "error"));
        return in;
    }

    public static void main(String[] args) throws IOException {
        Pool pool = new Pool(System.getenv("ZORILLA_POOL"), System.getenv("ZORILLA_POOL_TOKEN_FILE"));
        String me = field(pool.call("join", "{\"closed\": true}"), "member");
        BufferedReader events = pool.events(0);
        for (String e; (e = events.readLine()) != null; ) {
            String event = field(e, "event"), member = field(e, "member");
            if (event.equals("closed")) pool.call("elect", "{\"name\": \"leader\"}"); // all workers have joined
            if (event.matches("left|died")) System.out.println(me + " sees that " + member + " " + event);
            if (event.equals("elected") && member.equals(me)) break; // exit, so the pool elects another worker
        }
        System.out.println(me + " is the leader");
    }
}
