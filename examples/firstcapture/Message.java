import java.io.*;
import java.util.*;

/** A request or a reply, as in steal/message.go: KIND FROM RANGES (FIRST END)... (TASK VALUE NANOSECONDS BY)... */
final class Message {
    static final int REPLY = 0, STEAL_AHEAD = 1, STEAL = 2, REPORT_PART = 3, REPORT = 4;

    static final class Result {
        final int task;
        final long value, nanoseconds, by;

        Result(int task, long value, long nanoseconds, long by) {
            this.task = task;
            this.value = value;
            this.nanoseconds = nanoseconds;
            this.by = by;
        }
    }

    final int kind, from;
    final BitSet tasks = new BitSet();
    final List<Result> results = new ArrayList<>();

    Message(int kind, int from) {
        this.kind = kind;
        this.from = from;
    }

    void write(OutputStream out) throws IOException {
        StringBuilder b = new StringBuilder();
        int ranges = 0;
        for (int first, end = 0; (first = tasks.nextSetBit(end)) >= 0; ranges++) {
            end = tasks.nextClearBit(first);
            b.append(" " + first + " " + end);
        }
        for (Result r : results) b.append(" " + r.task + " " + r.value + " " + r.nanoseconds + " " + r.by);
        out.write((kind + " " + from + " " + ranges + b + "\n").getBytes());
    }

    /** Reads a message, and checks that its task numbers are below tasks. */
    static Message read(InputStream in, int tasks) throws IOException {
        try {
            PrimitiveIterator.OfLong n = Arrays.stream(line(in, 16 << 20).split(" ")).mapToLong(Long::parseLong).iterator();
            Message m = new Message((int) n.nextLong(), (int) n.nextLong());
            for (long ranges = n.next(); ranges > 0; ranges--) m.tasks.set(below(tasks, n.next()), below(tasks + 1, n.next()));
            while (n.hasNext()) m.results.add(new Result(below(tasks, n.next()), n.next(), n.next(), n.next()));
            return m;
        } catch (NumberFormatException | NoSuchElementException | IndexOutOfBoundsException e) {
            throw new IOException("invalid message from another worker", e);
        }
    }

    /** Reads a line of at most limit bytes. Throws EOFException if the line is longer or has no newline. */
    static String line(InputStream in, int limit) throws IOException {
        StringBuilder b = new StringBuilder();
        for (int c; (c = in.read()) != '\n'; b.append((char) c)) {
            if (c < 0 || b.length() == limit) throw new EOFException();
        }
        return b.toString();
    }

    private static int below(int end, long n) {
        if (n < 0 || n >= end) throw new IndexOutOfBoundsException();
        return (int) n;
    }
}
