import java.io.*;
import java.net.*;
import java.security.MessageDigest;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.IntToLongFunction;

/** A member that shares numbered tasks with the others. steal/doc.go tells how. Its monitor guards all that changes. */
final class Worker {
    private static final int MAX_RESULTS = 10_000, FEW_TASKS = 32, MAX_DOUBTS = 30;
    private static final long LOAN_NANOS = 5_000_000_000L;

    private final Pool pool;
    private final int tasks, cores;
    private final IntToLongFunction solve;
    private final String secret = UUID.randomUUID().toString();
    private final Semaphore reportNow = new Semaphore(0);

    private Peer me, leader;
    private boolean terminated;
    private int told, caller; // the newest member that the pool has told of, and the newest that has called
    private int doubts; // audits in a row that have found tasks missing
    private final List<Peer> near = new ArrayList<>(), far = new ArrayList<>();
    private final BitSet queue = new BitSet(), running = new BitSet(), done = new BitSet();
    private final Map<BitSet, Long> loans = new IdentityHashMap<>(); // stolen tasks, and when
    private final Map<Integer, BitSet> held = new HashMap<>(); // by the reports since the last audit
    private final List<Message.Result> results = new ArrayList<>();

    Worker(Pool pool, int tasks, int cores, IntToLongFunction solve) {
        this.pool = pool;
        this.tasks = tasks;
        this.cores = cores;
        this.solve = solve;
    }

    /** Returns the results of all tasks on the worker that terminates the pool, and null on the others. */
    List<Message.Result> run() throws Exception {
        ServerSocket server = new ServerSocket(0, 1024);
        try {
            me = new Peer(pool.call("join", "{\"data\": \"" + server.getLocalPort() + " " + secret + "\"}"));
            pool.call("elect", "{\"name\": \"leader\"}");
        } catch (IOException e) {
            if (String.valueOf(e.getMessage()).startsWith("410")) return null; // it came too late
            throw e;
        }
        start(() -> {
            for (;;) {
                Socket socket = server.accept();
                start(() -> serve(socket));
            }
        });
        start(this::follow);
        start(this::report);
        start(() -> steal(near, 250));
        start(() -> steal(far, 1000));
        for (int i = 0; i < cores; i++) start(this::compute);
        synchronized (this) {
            while (!leads() || results.size() < tasks) {
                if (terminated) return null;
                wait();
            }
        }
        pool.call("terminate", "");
        return results;
    }

    private interface Activity { void run() throws IOException, InterruptedException; }

    private static void start(Activity activity) {
        Thread thread = new Thread(() -> {
            try {
                activity.run();
            } catch (IOException | InterruptedException e) {
                throw new IllegalStateException(e);
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    private boolean leads() { return leader != null && leader.id == me.id; }

    private void follow() throws IOException {
        Map<String, Peer> peers = new HashMap<>();
        BufferedReader events = pool.events(0);
        for (String e; (e = events.readLine()) != null; ) {
            String event = Pool.field(e, "event"), member = Pool.field(e, "member");
            if (event.equals("joined")) peers.put(member, new Peer(e));
            hear(event, peers.get(member));
        }
        if (!terminated) throw new IOException("the pool has given this worker up");
    }

    private synchronized void hear(String event, Peer peer) {
        told = Math.max(told, peer.id);
        List<Peer> group = peer.site.equals(me.site) ? near : far;
        if (event.matches("joined|alive") && peer.id != me.id) group.add(peer);
        if (event.matches("left|died|maybe-dead")) group.remove(peer);
        if (event.equals("elected")) {
            if (leader == null && peer.id == me.id) queue.set(0, tasks);
            leader = peer;
            reportNow.release();
        }
        terminated = event.equals("terminated");
        notifyAll();
    }

    private void compute() throws InterruptedException {
        for (;;) {
            int task = take();
            long began = System.nanoTime(), value = solve.applyAsLong(task);
            synchronized (this) {
                running.clear(task);
                record(new Message.Result(task, value, System.nanoTime() - began, me.id));
                if (queue.isEmpty()) reportNow.release(); // it may have been the last task of all
            }
        }
    }

    private synchronized int take() throws InterruptedException {
        for (;;) {
            while (queue.isEmpty()) wait();
            int task = queue.nextSetBit(0);
            queue.clear(task);
            if (queue.isEmpty()) notifyAll();
            if (!done.get(task) && !running.get(task)) {
                running.set(task);
                return task;
            }
        }
    }

    private synchronized void record(Message.Result r) {
        if (!done.get(r.task)) results.add(r);
        done.set(r.task);
        if (results.size() == tasks) notifyAll();
    }

    private synchronized void enqueue(BitSet more) {
        queue.or(more);
        notifyAll();
    }

    private void steal(List<Peer> victims, long longestPause) throws IOException, InterruptedException {
        for (long pause = 0; ; Thread.sleep(pause)) {
            Peer victim;
            int kind;
            synchronized (this) {
                while (!queue.isEmpty() || leader == null || victims.isEmpty()) wait();
                victim = victims.get(ThreadLocalRandom.current().nextInt(victims.size()));
                kind = running.cardinality() < cores ? Message.STEAL : Message.STEAL_AHEAD;
            }
            Message reply = victim.call(new Message(kind, me.id), tasks);
            pause = Math.min(Math.max(2 * pause, 10), longestPause);
            if (reply != null && !reply.tasks.isEmpty()) {
                enqueue(reply.tasks);
                pause = 0;
            }
        }
    }

    private void serve(Socket socket) {
        try (Socket s = socket) {
            InputStream in = new BufferedInputStream(s.getInputStream());
            s.setSoTimeout(Peer.TIMEOUT_MS);
            if (!MessageDigest.isEqual(Message.line(in, secret.length()).getBytes(), secret.getBytes())) return;
            s.setSoTimeout(0);
            for (;;) answer(Message.read(in, tasks)).write(s.getOutputStream());
        } catch (IOException e) {
            // The caller has gone. The pool tells whether it has died.
        }
    }

    private synchronized Message answer(Message m) {
        caller = Math.max(caller, m.from);
        m.results.forEach(this::record);
        if (m.kind == Message.REPORT) held.put(m.from, m.tasks);
        Message reply = new Message(Message.REPLY, me.id);
        if (m.kind == Message.STEAL || m.kind == Message.STEAL_AHEAD) {
            int keep = (queue.cardinality() + (m.kind == Message.STEAL ? 0 : 1)) / 2;
            queue.stream().skip(keep).forEach(reply.tasks::set);
            queue.andNot(reply.tasks);
            loans.put(reply.tasks, System.nanoTime());
            notifyAll();
        }
        return reply;
    }

    /** Reports to the leader; the leader itself audits, and reports to its deputy. */
    private void report() throws IOException, InterruptedException {
        Peer last = null;
        for (int reported = 0; ; reportNow.tryAcquire(1, TimeUnit.SECONDS)) {
            reportNow.drainPermits();
            Message m;
            synchronized (this) {
                if (leads()) audit();
                Peer to = leads() ? others().peekFirst() : leader;
                if (to != last) reported = 0;
                if ((last = to) == null) continue;
                int end = Math.min(results.size(), reported + MAX_RESULTS);
                m = new Message(end < results.size() ? Message.REPORT_PART : Message.REPORT, me.id);
                m.results.addAll(results.subList(reported, end));
                m.tasks.or(holds());
            }
            if (last.call(m, tasks) == null) continue;
            reported += m.results.size();
            if (m.kind == Message.REPORT_PART) reportNow.release();
        }
    }

    /** The other members, those of other sites first. */
    private Deque<Peer> others() {
        Deque<Peer> all = new ArrayDeque<>(far);
        all.addAll(near);
        return all;
    }

    /** The tasks that this worker answers for. Stolen ones count for a while: the thief's report may be late. */
    private BitSet holds() {
        BitSet all = (BitSet) queue.clone();
        all.or(running);
        loans.values().removeIf(since -> System.nanoTime() - since > LOAN_NANOS);
        loans.keySet().forEach(all::or);
        return all;
    }

    /** Takes the tasks that are neither done nor held, when it knows all members and they have reported anew. */
    private void audit() {
        if (caller > told) return;
        BitSet known = holds();
        for (Peer peer : others()) {
            if (!held.containsKey(peer.id)) return;
            known.or(held.get(peer.id));
        }
        held.clear();
        boolean plenty = known.cardinality() > FEW_TASKS * (others().size() + 1);
        known.or(done);
        known.flip(0, tasks);
        if (plenty && !known.isEmpty() && ++doubts < MAX_DOUBTS) return; // their holder may only be late
        doubts = 0;
        enqueue(known);
    }
}
