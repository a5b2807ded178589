package enter_test

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// An ending is the exit status of a program, or the signal that killed it.
type ending struct {
	code   int
	signal syscall.Signal
}

// A program has been started by a [starter].
type program struct {
	stdout    io.Reader
	terminate func()
	wait      func() ending
}

type starter func(argv ...string) program

// forEachStarter runs a test for both ways to apply a Spec: by a guard, and by a first helper.
func forEachStarter(t *testing.T, name string, spec enter.Spec, test func(*testing.T, starter)) {
	env := []string{"PATH=/usr/bin:/bin"}

	t.Run(name+"/guard", func(t *testing.T) {
		need(t, spec)
		root := filepath.Join(t.TempDir(), "root")
		guard := []string{"test", "guard"}
		sup, err := process.Open(process.Config{Root: root, Guard: guard, Program: "/proc/self/exe", Slots: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer sup.Close()

		started := 0
		test(t, func(argv ...string) program {
			started++
			description := process.Spec{ID: strconv.Itoa(started), Argv: argv, Env: env, OutsideDir: "/", Stderr: io.Discard}
			spec.Apply(&description)
			p, err := sup.Start(t.Context(), description)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { p.Stdout.Close() })

			wait := func() ending { return ending{p.Exit().Code, p.Exit().Signal} }
			return program{p.Stdout, func() { p.Kill(time.Minute) }, wait}
		})
	})

	t.Run(name+"/command", func(t *testing.T) {
		need(t, spec)
		test(t, func(argv ...string) program {
			cmd := command(t, spec, argv...)
			cmd.Env = spec.Environ(env)
			cmd.Dir = "/"
			stdout, _ := cmd.StdoutPipe()
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}

			wait := func() ending {
				cmd.Wait()
				status := cmd.ProcessState.Sys().(syscall.WaitStatus)
				return ending{status.ExitStatus(), max(0, status.Signal())}
			}
			return program{stdout, func() { cmd.Process.Signal(syscall.SIGTERM) }, wait}
		})
	})
}

// forEachKind runs a test for each kind of Spec in which a helper can be the program's parent.
func forEachKind(t *testing.T, test func(*testing.T, starter)) {
	report := filepath.Join(t.TempDir(), "report")
	if err := os.WriteFile(report, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, spec := range map[string]enter.Spec{
		"binds":      {Binds: []mountns.Bind{{Path: t.TempDir(), Real: t.TempDir()}}},
		"container":  {Image: directoryFrom(t, ":"), Overlayfs: true, Discarded: report},
		"namespaces": {Sandbox: wire.SandboxNamespaces},
		"full":       {Sandbox: wire.SandboxFull},
	} {
		spec.System = enter.SystemMounts()
		spec.Shielded = true
		forEachStarter(t, name, spec, test)
	}
}

func TestSignalsReachProgram(t *testing.T) {
	forEachKind(t, func(t *testing.T, start starter) {
		p := start("sh", "-c", `trap 'exit 7' TERM; kill -USR1 $$; sleep 60 & grep CapAmb /proc/self/status; wait`)
		line, err := bufio.NewReader(p.stdout).ReadString('\n')
		if want := "CapAmb:\t0000000000000000\n"; line != want {
			t.Errorf("the program printed %q, %v; want %q", line, err, want)
		}

		p.terminate()
		if got := p.wait(); got != (ending{code: 7}) {
			t.Errorf("after SIGTERM: %+v, want the status of the program's trap", got)
		}
	})
}

func TestEndingIsPassedOn(t *testing.T) {
	forEachKind(t, func(t *testing.T, start starter) {
		for _, test := range []struct {
			script string
			want   ending
		}{
			{"kill -KILL $$", ending{-1, syscall.SIGKILL}},
			{"exit 137", ending{code: 137}},
			{"kill -TERM 0", ending{-1, syscall.SIGTERM}},
			{"kill -ALRM $$", ending{-1, syscall.SIGALRM}},
			{"true", ending{}},
		} {
			if got := start("sh", "-c", test.script).wait(); got != test.want {
				t.Errorf("%s: got %+v, want %+v", test.script, got, test.want)
			}
		}
	})
}

func TestSandboxReapsAndKillsOrphans(t *testing.T) {
	spec := enter.Spec{Sandbox: wire.SandboxNamespaces, System: enter.SystemMounts()}
	forEachStarter(t, "sandbox", spec, func(t *testing.T, start starter) {
		p := start("timeout", "60", "sh", "-c", `orphan=$(exit 9 & echo $!); while test -e /proc/$orphan; do :; done; setsid sleep 3600 &`)
		io.Copy(io.Discard, p.stdout) // ends when the daemon has been killed
		if got := p.wait(); got != (ending{}) {
			t.Errorf("got %+v, want success", got)
		}
	})
}

// Many programs derive a seed from the second and their process ID.
func TestSandboxesHaveDifferentProcessIDs(t *testing.T) {
	if unix.Access("/proc/sys/kernel/ns_last_pid", unix.W_OK) != nil {
		t.Skip("this system does not let a namespace choose its process IDs")
	}

	spec := enter.Spec{Sandbox: wire.SandboxNamespaces, System: enter.SystemMounts()}
	forEachStarter(t, "namespaces", spec, func(t *testing.T, start starter) {
		seen := make(map[string]bool)
		for range 5 {
			p := start("sh", "-c", "echo $$")
			id, _ := io.ReadAll(p.stdout)
			if got := p.wait(); got != (ending{}) || seen[string(id)] {
				t.Fatalf("the program has ended with %+v, and has the ID %q; earlier ones had %v", got, id, seen)
			}
			seen[string(id)] = true
		}
	})
}
