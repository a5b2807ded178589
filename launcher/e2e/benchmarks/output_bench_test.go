package benchmarks_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// outputSize is the number of bytes that a worker prints in one operation of the benchmarks.
const outputSize = 512 << 20

// printer returns a job with one worker that prints outputSize bytes at full speed.
func printer(b *e2e.Bench) workload.Job {
	return workload.Job{App: b.Script("exec head -c 536870912 /dev/zero\n"), Workers: 1}
}

// outputTime returns the time from the first byte of output to the last.
func outputTime(t testing.TB, r runner.Result, events []record.Event) time.Duration {
	t.Helper()
	if r.Exit != 0 {
		t.Fatal(r.Err)
	}
	var first, last time.Time
	for _, e := range events {
		if o, ok := e.Data.(record.OutputWritten); ok && o.Stream == record.Stdout {
			if first.IsZero() {
				first = e.Time
			}
			last = e.Time
		}
	}
	return last.Sub(first)
}

// BenchmarkLocalOutput measures the throughput of one worker's output, from a pilot on this machine to a
// file.
func BenchmarkLocalOutput(b *testing.B) {
	h := e2e.NewBench(b, nil)
	var total time.Duration
	for b.Loop() {
		r, events := h.Run(printer(h), "[site.here]\nurl = \"local:\"\nslots = 1\n", func(o *runner.Config) { o.Events = withoutOutputData(o.Events) })
		total += outputTime(b, r, events)
		os.RemoveAll(r.Out)
	}
	b.ReportMetric(float64(outputSize)*float64(b.N)/total.Seconds()/1e6, "MB/s")
}

// BenchmarkSSHOutput measures the throughput of one worker's output over SSH, and compares it with ssh and
// cat.
func BenchmarkSSHOutput(b *testing.B) {
	testbed.Require(b)
	farm := testbed.Shared(b)
	h := e2e.NewBench(b, farm)
	if _, err := farm.Plain.ExecAs(b.Context(), "alice", "sh", "-c", "head -c 536870912 /dev/zero > /var/tmp/big"); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { farm.Plain.ExecAs(b.Context(), "alice", "rm", "-f", "/var/tmp/big") })
	// The two alternate, because a single round is unreliable on a shared machine.
	const turns = 3
	var ours, theirs time.Duration
	for b.Loop() {
		for range turns {
			theirs += catTime(b, farm)
			r, events := h.Run(printer(h), "[site.plain]\nurl = \""+h.URL(farm.Plain)+"\"\nslots = 1\n", func(o *runner.Config) { o.Events = withoutOutputData(o.Events) })
			ours += outputTime(b, r, events)
			os.RemoveAll(r.Out)
		}
	}
	b.ReportMetric(theirs.Seconds()/ours.Seconds(), "x-ssh-cat")
	b.ReportMetric(turns*float64(outputSize)*float64(b.N)/ours.Seconds()/1e6, "MB/s")
}

// catTime returns the time that ssh takes to download outputSize bytes to a file.
func catTime(b *testing.B, farm *testbed.Farm) time.Duration {
	b.Helper()
	out, err := os.Create(filepath.Join(b.TempDir(), "cat"))
	if err != nil {
		b.Fatal(err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	cmd := farm.Command(b.Context(), "ssh", "-F", farm.SSHConfig, "plain", "cat", "/var/tmp/big")
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	// Measure from the first byte, as for a worker. The host's startup files print a few bytes earlier.
	first := make([]byte, 1<<16)
	if _, err := io.ReadFull(pipe, first); err != nil {
		b.Fatal(err)
	}
	start := time.Now()
	n, err := io.Copy(struct{ io.Writer }{out}, struct{ io.Reader }{pipe})
	took := time.Since(start)
	if werr := cmd.Wait(); werr != nil || err != nil || n < outputSize-1<<17 {
		b.Fatal(n, err, werr, strings.Join(cmd.Args, " "))
	}
	return took
}

// withoutOutputData wraps an event callback so that it gets output events without their data. Only their times are
// needed.
func withoutOutputData(f func(record.Event)) func(record.Event) {
	return func(e record.Event) {
		if o, ok := e.Data.(record.OutputWritten); ok {
			o.Data = nil
			e.Data = o
		}
		f(e)
	}
}
