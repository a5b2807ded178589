package engine_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/internal/engine"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// The test binary stands for the pilot's binary.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == engine.Subcommand {
		os.Exit(engine.Main(os.Args[2:]))
	}
	m.Run()
}

// fakeEngine logs its arguments and runs the last five, which start the init process, without a container. Like
// a real engine, it changes the environment and prints a warning. TestEngines in launcher/e2e/isolation uses the
// real engines.
const fakeEngine = `#!/bin/sh
echo "$* $APPTAINER_BIND" >>"$0.log"
case $1 in
import) exec /bin/cat >/dev/null ;;
images) echo 1234; exit ;;
version | ps | rmi) exit ;;
esac
echo warning >&2
shift $(($# - 5))
ADDED=1 exec "$@"
`

// open calls [engine.Open] on a host whose engines are the given scripts. It also returns their directory.
func open(t *testing.T, scripts map[string]string) (*engine.Engine, string, error) {
	t.Helper()
	bin := t.TempDir()
	for name, text := range scripts {
		if err := os.WriteFile(filepath.Join(bin, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if tar, err := exec.LookPath("tar"); err == nil {
		os.Symlink(tar, filepath.Join(bin, "tar"))
	}
	c := engine.Config{Root: t.TempDir(), Dir: filepath.Join(t.TempDir(), "engine")}
	c.Program, _ = os.Executable()
	e, err := engine.Open(t.Context(), c, []string{"PATH=" + bin, "APPTAINER_BIND=/site-bind", "GORACE=atexit_sleep_ms=0"})
	if _, statErr := os.Stat(c.Dir); err != nil && statErr == nil {
		t.Errorf("%s remains after the error %v", c.Dir, err)
	}
	return e, bin, err
}

func TestCommand(t *testing.T) {
	e, bin, err := open(t, map[string]string{"apptainer": fakeEngine})
	if err != nil {
		t.Fatal(err)
	}
	stubOf := func(stub command.Stub, env ...string) *exec.Cmd {
		argv := e.Command(stub, []mountns.Bind{{Real: "/a", Path: "/b"}, {Real: "/c", Path: "/b", ReadOnly: true}}, engine.Resources{})
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Env = append(process.Escape(env), "GORACE=atexit_sleep_ms=0")
		return cmd
	}
	shell := func(script string) *exec.Cmd {
		return stubOf(command.Stub{Argv: []string{"sh", "-c", script}}, "PATH="+os.Getenv("PATH"))
	}
	// start returns when the script has printed a line.
	start := func(t *testing.T, script string) (*exec.Cmd, io.Reader) {
		cmd := shell(script)
		stdout, _ := cmd.StdoutPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		output := bufio.NewReader(stdout)
		if _, err := output.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		return cmd, output
	}

	t.Run("environment", func(t *testing.T) {
		// The second variable would make a stub print a trace.
		env := []string{"SECRET=$(x) '\xff\nhidden", "GODEBUG=inittrace=1"}
		got, err := stubOf(command.Stub{Argv: []string{"/usr/bin/env"}}, env...).CombinedOutput()
		if want := strings.Join(env, "\n") + "\n"; err != nil || string(got) != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
		log, _ := os.ReadFile(filepath.Join(bin, "apptainer.log"))
		for text, want := range map[string]bool{"hidden": false, "/site-bind": false, "/a:/b": false, "/c:/b:ro": true} {
			if strings.Contains(string(log), text) != want {
				t.Errorf("the engine got %q: %v, want %v\n%s", text, !want, want, log)
			}
		}
	})
	t.Run("directory, input and status", func(t *testing.T) {
		cmd := shell("pwd; cat; exit 7")
		cmd.Dir = t.TempDir()
		cmd.Stdin = strings.NewReader("input")
		got, _ := cmd.Output()
		if want := cmd.Dir + "\ninput"; string(got) != want || cmd.ProcessState.ExitCode() != 7 {
			t.Errorf("got %q, %v; want %q, status 7", got, cmd.ProcessState, want)
		}
	})
	t.Run("another directory", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "new", "dir")
		got, err := stubOf(command.Stub{Argv: []string{"/bin/pwd"}, Dir: dir}).Output()
		if err != nil || string(got) != dir+"\n" {
			t.Errorf("got %q, %v; want %q", got, err, dir)
		}
	})
	t.Run("signal", func(t *testing.T) {
		cmd, _ := start(t, `trap 'kill -SEGV $$' TERM; ulimit -c 0; echo; sleep 60 & wait`)
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
		if got := cmd.ProcessState.Sys().(syscall.WaitStatus); got.Signal() != syscall.SIGSEGV {
			t.Errorf("the stub ended with %v, want SIGSEGV", cmd.ProcessState)
		}
	})
	t.Run("killed stub", func(t *testing.T) {
		cmd, output := start(t, `setsid sleep 3600 & echo; wait`)
		cmd.Process.Kill()
		io.Copy(io.Discard, output) // returns only when the daemon is dead too
		cmd.Wait()
	})
	if err := e.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(e.Dir); err == nil {
		t.Errorf("%s remains", e.Dir)
	}
}

func TestOpen(t *testing.T) {
	if _, _, err := open(t, nil); !errors.Is(err, engine.ErrNotInstalled) {
		t.Errorf("without an engine: %v", err)
	}
	failing := func(text string) string { return fmt.Sprintf("#!/bin/sh\necho %s >&2; exit 1", text) }
	scripts := map[string]string{"singularity": failing("first-cause"), "podman": failing("second-cause")}
	_, _, err := open(t, scripts)
	// Root starts Podman in a mount namespace, which fails without CAP_SYS_ADMIN.
	hasCause := func(text string) bool { return err != nil && strings.Contains(err.Error(), text) }
	if !hasCause("first-cause") || (!hasCause("second-cause") && !hasCause("podman: "+syscall.EPERM.Error())) {
		t.Errorf("the error lacks the cause of an engine: %v", err)
	}

	if _, err := exec.LookPath("tar"); err != nil {
		t.Skip(err)
	}
	scripts["docker"] = fakeEngine
	e, bin, err := open(t, scripts)
	if err != nil {
		t.Fatal(err)
	}
	err = e.Close()
	log, _ := os.ReadFile(filepath.Join(bin, "docker.log"))
	if err != nil || !strings.Contains(string(log), "rmi "+e.Image) {
		t.Errorf("Close returns %v, and Docker got:\n%s", err, log)
	}
}
