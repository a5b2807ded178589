import java.io.*;
import java.net.*;
import java.security.MessageDigest;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.IntToLongFunction;

/** A member that shares numbered tasks with the others, as steal/doc.go describes. Its monitor guards all mutable state. */
final class Worker {
    private static final int MAX_RESULTS = 10_000, FEW_TASKS = 32, MAX_FAILED_AUDITS = 30;
    private static final long LOAN_NANOS = 5_000_000_000L;

    private final Pool pool;
    private final int tasks, cores;
    private final IntToLongFunction solve;
    private final String secret = UUID.randomUUID().toString();
    private final Semaphore reportNow = new Semaphore(0);

    private Peer me, leader;
    private boolean terminated;
    private int newestMember; // the highest ID that the pool has announced
    private int newestCaller; // the highest ID that has sent a request
    private int failedAudits; // consecutive audits that found missing tasks
    private final List<Peer> near = new ArrayList<>(), far = new ArrayList<>();
    private final BitSet queue = new BitSet(), running = new BitSet(), done = new BitSet();
    private final Map<BitSet, Long> loans = new IdentityHashMap<>(); // tasks stolen from this worker, and the time
    private final Map<Integer, BitSet> held = new HashMap<>(); // each member's tasks, from the reports since the last audit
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
            if (String.valueOf(e.getMessage()).startsWith("410")) return null; // the pool has already terminated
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
            handleEvent(event, peers.get(member));
        }
        if (!terminated) throw new IOException("the pool has removed this worker");
    }

    private synchronized void handleEvent(String event, Peer peer) {
        newestMember = Math.max(newestMember, peer.id);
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
                if (queue.isEmpty()) reportNow.release(); // this may have been the job's last task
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
            // The connection has ended. If the caller has died, the pool reports that.
        }
    }

    private synchronized Message answer(Message m) {
        newestCaller = Math.max(newestCaller, m.from);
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

    /** Sends reports to the leader. On the leader, it runs audits and sends reports to the deputy. */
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

    /** Returns the other members, starting with those at other sites. */
    private Deque<Peer> others() {
        Deque<Peer> all = new ArrayDeque<>(far);
        all.addAll(near);
        return all;
    }

    /** Returns the tasks that this worker is responsible for. They include recently stolen ones, because the thief's report may be late. */
    private BitSet holds() {
        BitSet all = (BitSet) queue.clone();
        all.or(running);
        loans.values().removeIf(since -> System.nanoTime() - since > LOAN_NANOS);
        loans.keySet().forEach(all::or);
        return all;
    }

    /** Queues the tasks that are neither done nor held, if all members are known and have reported since the last audit. */
    private void audit() {
        if (newestCaller > newestMember) return;
        BitSet known = holds();
        for (Peer peer : others()) {
            if (!held.containsKey(peer.id)) return;
            known.or(held.get(peer.id));
        }
        held.clear();
        boolean plenty = known.cardinality() > FEW_TASKS * (others().size() + 1);
        known.or(done);
        known.flip(0, tasks);
        if (plenty && !known.isEmpty() && ++failedAudits < MAX_FAILED_AUDITS) return; // the holder's report may be late
        failedAudits = 0;
        enqueue(known);
    }
}
