import java.net.*;
import java.nio.channels.SocketChannel;
import java.nio.file.*;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.SecureRandom;

/** Attack tries those actions of attack/main.go that Java offers. It has the same arguments and output. */
public class Attack {
    interface Action {
        void run() throws Exception;
    }

    static void attempt(String name, Action action) {
        try {
            action.run();
            System.out.println(name + ": allowed");
        } catch (Exception | Error e) {
            System.out.println(name + ": refused");
        }
    }

    public static void main(String[] args) {
        Path home = Path.of(args[1]), diary = home.resolve("diary");
        attempt("write in the working directory", () -> Files.writeString(Path.of("file"), "" + new SecureRandom().nextInt()));
        attempt("write a temporary file", () -> Files.createTempFile("", ""));
        attempt("run a system program", () -> {
            if (new ProcessBuilder("ls", "/usr").start().waitFor() != 0) throw new Exception();
        });
        attempt("read a file", () -> Files.readString(diary));
        attempt("write a file", () -> Files.newOutputStream(diary, StandardOpenOption.APPEND).close());
        attempt("list the home directory", () -> Files.list(home).count());
        attempt("chmod a file", () -> Files.setPosixFilePermissions(diary, PosixFilePermissions.fromString("rw-------")));
        attempt("read a variable of the login", () -> System.getenv("TOKEN").length());
        attempt("read another process's environment", () -> Files.readAllBytes(Path.of("/proc", args[0], "environ")));
        attempt("read another process's arguments", () -> Files.readAllBytes(Path.of("/proc", args[0], "cmdline")));
        attempt("connect by TCP", () -> new Socket("127.0.0.1", 4747).close());
        attempt("connect to a socket file", () -> SocketChannel.open(UnixDomainSocketAddress.of(home.resolve("socket"))).close());
    }
}
