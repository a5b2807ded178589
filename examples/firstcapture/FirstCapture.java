import java.util.*;
import java.util.function.ToLongFunction;

/** Solves First Capture Go, like main.go and game/game.go. A value is the number of positions searched, negated for a loss. */
public final class FirstCapture {
    /** Sets of points, with one bit per point and eight bits per row. The player to move owns the stones in mine. */
    private final long board, mine, theirs;

    private FirstCapture(long board, long mine, long theirs) {
        this.board = board;
        this.mine = mine;
        this.theirs = theirs;
    }

    static FirstCapture parse(String text) {
        String[] rows = text.split("/", -1);
        long empty = 0, mine = 0, theirs = 0;
        for (int y = 0; y < rows.length; y++) {
            if (y == 7 || !rows[y].matches("[xo.]{1,7}") || rows[y].length() != rows[0].length()) {
                throw new IllegalArgumentException("board " + text + ": want up to 7 rows of equal length, such as x../.o./..x");
            }
            for (int x = 0; x < rows[y].length(); x++) {
                long point = 1L << (8 * y + x);
                if (rows[y].charAt(x) == 'x') mine |= point;
                else if (rows[y].charAt(x) == 'o') theirs |= point;
                else empty |= point;
            }
        }
        if (!hasLiberties(mine, empty) || !hasLiberties(theirs, empty)) {
            throw new IllegalArgumentException("board " + text + ": a stone is already captured");
        }
        return new FirstCapture(empty | mine | theirs, mine, theirs);
    }

    /** Returns whether every group of stones has a liberty. */
    static boolean hasLiberties(long stones, long empty) {
        for (long reached = empty; stones != 0; stones &= ~reached) {
            reached = (reached << 1 | reached >>> 1 | reached << 8 | reached >>> 8) & stones;
            if (reached == 0) return false;
        }
        return true;
    }

    long solve() { return fold(-1, null); }

    /** Searches depth moves ahead, and calls valueOf for each position at that depth. */
    long fold(int depth, ToLongFunction<FirstCapture> valueOf) {
        if (depth == 0) return valueOf.applyAsLong(this);
        long empty = board & ~(mine | theirs), positions = 1;
        boolean win = false;
        for (long moves = empty; moves != 0; moves &= moves - 1) {
            long move = moves & -moves, next = 0;
            if (!hasLiberties(theirs, empty ^ move)) next = -1;
            else if (hasLiberties(mine | move, empty ^ move)) next = new FirstCapture(board, theirs, mine | move).fold(depth - 1, valueOf);
            win |= next < 0;
            positions += Math.abs(next);
        }
        return win ? positions : -positions;
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            System.err.println("firstcapture: " + (e instanceof IllegalArgumentException ? e.getMessage() : e));
            System.exit(1);
        });
        Deque<String> texts = new ArrayDeque<>(Arrays.asList(args));
        int depth = 3, threads = 1;
        while (texts.size() > 1 && texts.peek().matches("-depth|-threads")) {
            if (texts.pop().equals("-depth")) depth = Integer.parseInt(texts.pop());
            else threads = Integer.parseInt(texts.pop());
        }
        if (texts.isEmpty() || depth < 0 || threads < 1) {
            System.err.println("usage: app.jar [-depth N] [-threads N] BOARD...");
            System.exit(2);
        }
        List<FirstCapture> tasks = new ArrayList<>();
        for (String text : texts) parse(text).fold(depth, task -> { tasks.add(task); return 0; });
        ToLongFunction<FirstCapture> valueOf = FirstCapture::solve;
        if (System.getenv("ZORILLA_POOL") != null) {
            Pool pool = new Pool(System.getenv("ZORILLA_POOL"), System.getenv("ZORILLA_POOL_TOKEN_FILE"));
            List<Message.Result> results = new Worker(pool, tasks.size(), threads, task -> tasks.get(task).solve()).run();
            if (results == null) return; // another worker prints the results
            System.err.println(results.size() + " tasks solved by " + results.stream().map(r -> r.by).distinct().count() + " workers");
            Iterator<Message.Result> inOrder = results.stream().sorted(Comparator.comparingInt(r -> r.task)).iterator();
            valueOf = task -> inOrder.next().value;
        }
        for (String text : texts) {
            long value = parse(text).fold(depth, valueOf);
            System.out.println(text + (value > 0 ? " x wins (" : " x loses (") + Math.abs(value) + " positions)");
        }
    }
}
