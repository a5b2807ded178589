package process_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// The test binary also acts as the guard, as a pilot that tests kill, and as worker programs.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "guard":
			syscall.Exit(process.GuardMain(os.Args[2:])) // not os.Exit: the race detector would wait a second
		case "guard-old":
			syscall.Exit(process.GuardMainOld(os.Args[2:]))
		case "pilot":
			syscall.Exit(pilotMain(os.Args[2]))
		case "daemon":
			syscall.Exit(daemonMain(os.Args[2:]))
		case "room":
			if err := process.CheckProcessLimit(1000); err != nil {
				fmt.Println(err)
				syscall.Exit(7)
			}
			syscall.Exit(0)
		case "memory":
			syscall.Exit(memoryMain(os.Args[2], os.Args[3], os.Args[4]))
		case "sleep":
			fmt.Println(os.Getpid())
			time.Sleep(time.Hour) //nolint:forbidigo // the test kills this process
		}
	}
	os.Exit(m.Run())
}

func self() string {
	exe, err := os.Executable()
	if err != nil {
		panic(err)
	}
	return exe
}

func guardCommand() []string { return []string{self(), "guard"} }

// daemonMain starts a chain of processes, each in its own session and with the same stdout and stderr. The
// last one prints its process ID and sleeps, while the others exit.
func daemonMain(args []string) int {
	depth := 0
	if len(args) > 0 {
		depth, _ = strconv.Atoi(args[0])
	}
	next := []string{"daemon", strconv.Itoa(depth + 1)}
	if depth == 2 {
		next = []string{"sleep"}
	}
	cmd := exec.Command(self(), next...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return 1
	}
	if depth > 0 || len(args) == 0 {
		return 0
	}
	cmd.Wait()
	return 0
}

// pilotMain runs a pilot with three slots. Two have a worker with a daemon, and the third has only input
// files. It prints the process IDs of guards and workers, then "ready", and waits to be killed.
func pilotMain(root string) int {
	sup, err := process.Open(process.Config{Root: root, Guard: guardCommand(), Slots: 3})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for slot := range 2 {
		sb, err := sup.NewShortDir(slot, "w"+strconv.Itoa(slot), "short") // the second gets another name
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		p, err := sup.Start(context.Background(), process.Spec{
			Slot: slot, ID: "w" + strconv.Itoa(slot),
			Argv:   []string{"/bin/sh", "-c", `"$0" daemon; nohup sleep 1000 >nohup.out 2>&1 & echo $!; mkdir -p a/b; chmod 0 a/b; echo done; sleep 1000`, self()},
			Env:    []string{"PATH=/usr/bin:/bin", "ZORILLA_SCRATCH=" + sb.Path()},
			Memory: 1 << 30,
		})
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		fmt.Println("pid", p.PID())
		r := bufio.NewScanner(p.Stdout)
		for seen := 0; seen < 3 && r.Scan(); seen++ { // the daemon's ID, nohup's ID and "done", in any order
			if r.Text() != "done" {
				fmt.Println("pid", r.Text())
			}
		}
	}
	sb, err := sup.NewWorkDir(2, "staged")
	if err == nil {
		err = sb.Root().WriteFile("input", []byte("x"), 0o600)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for _, g := range sup.GuardPIDs() {
		fmt.Println("guard", g)
	}
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
	return 0
}

// eventually polls a condition, such as the state of another process, for up to 20 seconds.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(20 * time.Second)
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out after 20 s waiting for: %s", what)
		}
	}
}

// alive reports whether a process runs or still holds files. A zombie holds files until its last thread
// has exited.
func alive(pid int) bool {
	p, err := procstat.Read(pid)
	return err == nil && (!p.Zombie || p.Threads > 1)
}

func open(t *testing.T, slots int) *process.Supervisor {
	t.Helper()
	return openWith(t, process.Config{Slots: slots})
}

func openWith(t *testing.T, cfg process.Config) *process.Supervisor {
	t.Helper()
	if cfg.Root == "" {
		cfg.Root = filepath.Join(t.TempDir(), "pilot")
	}
	if cfg.Guard == nil {
		cfg.Guard = guardCommand()
	}
	sup, err := process.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := sup.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Lstat(cfg.Root); err == nil {
			t.Errorf("%s still exists after Close", cfg.Root)
		}
	})
	return sup
}
