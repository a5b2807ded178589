package hosts_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestProgramFails runs programs that fail in different ways on one host, one after the other.
func TestProgramFails(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	site := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 3\ncache = '20GB'\n", b.URL(farm.Plain))
	for _, c := range []struct {
		name, body string
		exit       int
		signal     string
	}{
		{"exits 3", "[ $ZORILLA_RANK = 1 ] && exit 3\necho result $ZORILLA_RANK > r.txt\n", 3, ""},
		{"ended by a signal", "[ $ZORILLA_RANK = 1 ] && kill -SEGV $$\necho result $ZORILLA_RANK > r.txt\n", 139, "SIGSEGV"},
		{"failures that differ", "[ $ZORILLA_RANK = 1 ] && exit 3\n[ $ZORILLA_RANK = 2 ] && exit 4\necho result $ZORILLA_RANK > r.txt\n", 1, ""},
	} {
		r, events := b.Run(workload.Job{App: b.Script(c.body), Workers: 3, WorkerOptions: wire.WorkerOptions{Outputs: []string{"r.txt"}}}, site, nil)
		if r.Outcome != record.OutcomeApp || r.Exit != c.exit {
			t.Errorf("%s: outcome %q, exit %d, error %v; want app, %d", c.name, r.Outcome, r.Exit, r.Err, c.exit)
		}
		if got, err := os.ReadFile(filepath.Join(r.Out, record.WorkerName(0), "r.txt")); err != nil || string(got) != "result 0\n" {
			t.Errorf("%s: the other worker's result is %q, error %v", c.name, got, err)
		}
		for _, e := range events {
			if w, ok := e.Data.(record.WorkerChanged); ok && w.State == record.WorkerDone && w.Rank == 1 && w.Signal != c.signal {
				t.Errorf("%s: signal %q, want %q", c.name, w.Signal, c.signal)
			}
			if w, ok := e.Data.(record.WorkerChanged); ok && w.Attempt > 1 {
				t.Errorf("%s: a worker was restarted: %+v", c.name, w)
			}
		}
	}
	b.Exec(farm.Plain, "sh", "-c", "rm -r /tmp/zorilla-*") // the key "cache" has left the pilot and the file cache
	farm.NoLeftovers(t)
}

// TestDaemonOfWorkerIsKilled runs a worker that starts a daemon: a grandchild in its own session, with its output
// redirected. The daemon is killed before the worker is reported as done.
func TestDaemonOfWorkerIsKilled(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	body := "(setsid sh -c 'echo $$ > daemon.pid; exec sleep 1000' >/dev/null 2>&1 </dev/null &)\n" +
		"while [ ! -s daemon.pid ]; do sleep 0.02; done\necho pid $(cat daemon.pid)\n"
	x := b.Start(workload.Job{App: b.Script(body + "[ $ZORILLA_RANK = 0 ] || {\n" + e2e.GateScript + "}\n"), Workers: 2},
		fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n", b.URL(farm.Plain)), nil)
	x.Worker(0, 1, record.WorkerDone, 30*time.Second)
	x.Running(2)
	pids := make(map[int]string)
	x.Await("both daemons", time.Minute, func(e record.Event) bool {
		if o, ok := e.Data.(record.OutputWritten); ok {
			pids[o.Rank] = strings.TrimSpace(strings.TrimPrefix(string(o.Data), "pid "))
		}
		return len(pids) == 2
	})
	if got := b.Exec(farm.Plain, "sh", "-c", "kill -0 "+pids[0]+" 2>/dev/null && echo alive || :"); got != "" {
		t.Errorf("the daemon of a finished worker is still running")
	}
	if got := b.Exec(farm.Plain, "sh", "-c", "kill -0 "+pids[1]+" && echo alive"); got != "alive" {
		t.Errorf("the daemon of a running worker: got %q, want alive", got)
	}
	b.OpenGates()
	e2e.WantOK(t, x.End(30*time.Second))
	b.WantClean(x.Name)
}

// TestOutputOfShortWorkersIsComplete runs many workers that print and exit at once. No output is lost.
func TestOutputOfShortWorkersIsComplete(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	const workers, size = 20, 100_000
	r, _ := b.Run(workload.Job{App: b.Script(fmt.Sprintf("head -c %d /dev/zero | tr '\\0' y\nexec head -c %d /dev/zero >&2\n", size, size)), Workers: workers, Min: 4},
		b.PairOf(farm.Plain, farm.NoForward), func(o *runner.Config) { o.Events = nil })
	e2e.WantOK(t, r)
	for rank := range workers {
		for _, name := range []string{"stdout", "stderr"} {
			info, err := os.Stat(filepath.Join(r.Out, record.WorkerName(rank), name))
			if err != nil || info.Size() != size {
				t.Errorf("rank %d: %s: %+v, error %v; want %d bytes", rank, name, info, err, size)
			}
		}
	}
	e2e.WantNoLocalLeftovers(t, r.Run)
	farm.NoLeftovers(t)
}

// TestFastOutputUsesBoundedMemory runs a worker that prints as fast as it can. The memory of the pilot, the hub and the
// launcher, which are separate processes, remains bounded.
func TestFastOutputUsesBoundedMemory(t *testing.T) {
	testbed.Require(t)
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	const size, bound = 300 << 20, 90 << 20
	body := fmt.Sprintf("head -c %d /dev/zero | tr '\\0' '\\n'\n", size) + "echo end >&2\n" + e2e.GateScript
	c := b.StartChild(e2e.Child{App: b.Script(body), Workers: 1, Sites: fmt.Sprintf("[site.plain]\nurl = %q\nslots = 1\n", b.URL(farm.Plain)), Quiet: true})
	stdout := filepath.Join(c.Out, record.WorkerName(0), "stdout")
	e2e.Eventually(t, "all output is downloaded", 2*time.Minute, func() bool {
		info, err := os.Stat(stdout)
		return err == nil && info.Size() == size
	})
	t.Logf("downloaded %d MiB in %v", size>>20, time.Since(c.Started))
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	peaks := map[string]int64{"launcher": e2e.PeakMemory(string(status))}
	for _, role := range []string{"hub", "pilot"} {
		for _, pid := range b.Agents(farm.Plain, c.Session, role) {
			peaks[role] = e2e.PeakMemory(b.Exec(farm.Plain, "cat", "/proc/"+pid+"/status"))
		}
	}
	for role, n := range peaks {
		t.Logf("%s: %d MiB at most", role, n>>20)
		if n == 0 || n > bound {
			t.Errorf("%s had %d MiB resident, want at most %d", role, n>>20, bound>>20)
		}
	}
	b.OpenGates()
	if err := c.Wait(time.Minute); err != nil {
		t.Errorf("the launcher ended with %v", err)
	}
	b.WantClean(c.Session)
}

// TestEndlessLine runs a worker that prints a very long line without a newline. Every byte is downloaded,
// in bounded memory.
func TestEndlessLine(t *testing.T) {
	testbed.Require(t)
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	size := int64(256 << 20)
	bound := int64(90 << 20)
	if long.Enabled() {
		size = 2 << 30
	}
	body := fmt.Sprintf("head -c %d /dev/zero | tr '\\0' x\n", size) + "while [ ! -e " + filepath.Join(b.Dir, "gate") + " ]; do sleep 0.05; done\n"
	c := b.StartChild(e2e.Child{App: b.Script(body), Workers: 1, Sites: "[site.here]\nurl = \"local:\"\nslots = 1\n", Quiet: true})
	stdout := filepath.Join(c.Out, record.WorkerName(0), "stdout")
	e2e.Eventually(t, "the whole line is downloaded", 5*time.Minute, func() bool {
		info, err := os.Stat(stdout)
		return err == nil && info.Size() == size
	})
	t.Logf("downloaded %d MiB in %v", size>>20, time.Since(c.Started))
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	if n := e2e.PeakMemory(string(status)); n == 0 || n > bound {
		t.Errorf("the launcher had %d MiB resident, want at most %d", n>>20, bound>>20)
	}
	if err := os.WriteFile(filepath.Join(b.Dir, "gate"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Wait(time.Minute); err != nil {
		t.Errorf("the launcher ended with %v", err)
	}
	if err := onlyX(stdout, size); err != nil {
		t.Error(err)
	}
	e2e.WantNoLocalLeftovers(t, c.Session)
}

// onlyX checks that a file consists of size bytes, each of which is the letter x.
func onlyX(name string, size int64) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	var n int64
	r := bufio.NewReaderSize(f, 1<<20)
	for {
		line, err := r.ReadSlice('\n')
		n += int64(len(line))
		if strings.Trim(string(line), "x") != "" {
			return fmt.Errorf("%s contains other bytes near offset %d", name, n)
		}
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if n != size {
			return fmt.Errorf("%s has %d bytes, want %d: %w", name, n, size, err)
		}
		return nil
	}
}

// TestCommand runs a program that is installed on the hosts, on the PATH of a login or after the site's
// setup lines. A host without the program gets no workers, and its site reports the error.
func TestCommand(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	e2e.OnHostAs(t, farm.Plain, farm.Plain.User, `mkdir -p ~/tools && printf '#!/bin/sh\necho tool "$@"\n' > ~/tools/ourtool && chmod +x ~/tools/ourtool`)
	site := fmt.Sprintf("[site.with]\nurl = %q\nslots = 1\nsetup = ['PATH=$PATH:~/tools']\n[site.without]\nurl = %[1]q\nslots = 1\n", b.URL(farm.Plain))
	job := workload.Job{App: "ourtool", Args: []string{"a b"}, Runtime: "command", Workers: 1}

	r, _ := b.Run(job, site, nil)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "tool a b\n" {
		t.Errorf("the program wrote %q", got)
	}
	_, alone, _ := strings.Cut(site, "[site.without]")
	r, events := b.Run(job, "[site.without]"+alone, nil)
	if r.Exit != record.ExitSites || r.Report.Wall > 30*load.Factor() {
		t.Errorf("without the program: exit %d after %v s, want %d soon", r.Exit, r.Report.Wall, record.ExitSites)
	}
	if text := e2e.SiteError(events, "without"); !strings.Contains(text, "ourtool") || !strings.Contains(text, "without.setup=") {
		t.Errorf("the site's events report %q, want the program's name and the flag for setup lines", text)
	}
	for _, e := range events {
		if w, ok := e.Data.(record.WorkerChanged); ok {
			t.Errorf("a worker was given to a host without its program: %+v", w)
		}
	}
}
