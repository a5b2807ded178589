import java.io.*;
import java.util.StringJoiner;

/** Drives the client of examples/pool for conformance_test.go. */
public class Driver {
    static String show(String e) throws IOException {
        StringJoiner out = new StringJoiner(" ");
        for (String name : "seq event member site host name data".split(" ")) {
            if (!Pool.field(e, name).isEmpty()) out.add(Pool.field(e, name));
        }
        return out.toString();
    }

    static String events(Pool pool, int after, int most) throws IOException {
        StringJoiner out = new StringJoiner("; ");
        try (BufferedReader events = pool.events(after)) {
            for (String e; most-- > 0 && (e = events.readLine()) != null; ) out.add(show(e));
        }
        return out.toString();
    }

    public static void main(String[] args) throws IOException {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
        PrintStream out = new PrintStream(System.out, true, "UTF-8");
        for (String line; (line = in.readLine()) != null; ) {
            String[] w = line.split("\t"), n = w[3].split(" ");
            Pool pool = new Pool(w[0], w[1]);
            try {
                out.println(w[2].equals("events") ? events(pool, Integer.parseInt(n[0]), Integer.parseInt(n[1])) : show(pool.call(w[2], w[3])));
            } catch (IOException e) {
                out.println("refused " + e.getMessage().split(" ")[0]);
            }
        }
    }
}
