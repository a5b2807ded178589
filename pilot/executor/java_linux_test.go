package executor

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A JVM that a script starts ignores the scheduler's warning. By default it handles SIGUSR2 itself: Java 17 crashes,
// and newer releases print a warning.
func TestShieldedJavaIgnoresWarning(t *testing.T) {
	javac, err := exec.LookPath("javac")
	if err != nil {
		t.Skip("needs a JDK")
	}
	source := filepath.Join(t.TempDir(), "App.java")
	const text = `public class App { public static void main(String[] args) throws Exception {
		new ProcessBuilder("sh", "-c", "kill -USR2 $PPID").start().waitFor();
		System.out.println("alive"); } }`
	if err := os.WriteFile(source, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	x := newExecutor(t, 1)
	x.Shielded = true
	const script = `trap '' USR2; ulimit -c 0; "$0" -XX:-UsePerfData "$1"` // a shielded supervisor ignores the signal in the same way
	got, err := outputOf(t, x, wire.Program{Argv: []string{"sh", "-c", script, filepath.Join(filepath.Dir(javac), "java"), source}})
	if err != nil || got != "alive" {
		t.Errorf("Java printed %q, %v; want alive", got, err)
	}
}
