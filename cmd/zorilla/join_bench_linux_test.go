package main

import (
	"bufio"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// BenchmarkJoin measures the time from the start of zorilla join until the user sees the output of the
// guest's first task. The sweep is already running, at a local site whose tasks never end.
func BenchmarkJoin(b *testing.B) {
	if !canBeGuest() {
		b.Skip("a guest needs user namespaces and Landlock")
	}
	for b.Loop() {
		b.StopTimer()
		measureJoin(b)
		b.StartTimer()
	}
}

func measureJoin(b *testing.B) {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(b.Context(), waitTimeout/4)
	defer cancel()
	home := b.TempDir()
	project := b.TempDir()
	zorilla := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "zorilla", args...)
		cmd.Dir = project
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home}
		return cmd
	}
	stop := func(cmd *exec.Cmd) {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait()
	}
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	check(err)
	check(l.Close())
	check(zorilla("up", "--listen", l.Addr().String()).Run())
	defer zorilla("down", "-y", "--now").Run()
	line, err := zorilla("invite").Output()
	check(err)

	// Only the local site can see the home directory, and write to the pipe in it.
	started := filepath.Join(home, "started")
	check(exec.CommandContext(ctx, "mkfifo", started).Run())
	run := zorilla("run", "--guests", "--array", "1-1000", "--env", "PIPE="+started, "sh", "-c", `if [ -p "$PIPE" ]; then : >"$PIPE"; sleep 1000; fi; echo done`)
	run.Stderr = b.Output()
	output, err := run.StdoutPipe()
	check(err)
	check(run.Start())
	defer stop(run)
	check(exec.CommandContext(ctx, "cat", started).Run())

	b.StartTimer()
	join := zorilla("join", regexp.MustCompile(`zor1\w+`).FindString(string(line)))
	check(join.Start())
	defer stop(join)
	_, err = bufio.NewReader(output).ReadString('\n')
	b.StopTimer()
	check(err)
}
