package benchmarks_test

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// BenchmarkNumbers measures the figures for which the programs have targets. Each measurement alternates
// with that of its baseline. [BenchmarkTable] has the comparisons with other tools.
func BenchmarkNumbers(b *testing.B) {
	testbed.Require(b)
	p := buildPrograms(b)
	b.Setenv("ZORILLA_PILOT", p.pilot)
	b.Run("local-first-output", p.localFirstOutput)
	b.Run("job-script-first-output", p.jobScript)
	b.Run("projects", p.projects)
	b.Run("slurm-commands", p.slurmCommands)
	b.Run("worker-launches", p.launches)
	b.Run("local-output", BenchmarkLocalOutput)
	b.Run("ssh-output", BenchmarkSSHOutput)
	b.Run("pilot-size", p.size)
	b.Run("pilot-idle", p.idle)
	b.Run("memory-while-printing-5GB", p.flat)
}

// programs holds the paths of the two programs, built as for a release.
type programs struct {
	dir, zorilla, pilot string
}

func buildPrograms(b *testing.B) *programs {
	b.Helper()
	dir := b.TempDir()
	p := &programs{dir: dir, zorilla: filepath.Join(dir, "zorilla"), pilot: filepath.Join(dir, "zorilla-pilot")}
	for path, pkg := range map[string]string{p.zorilla: "zorilla", p.pilot: "zorilla-pilot"} {
		flags := []string{"-ldflags=-s -w"} // -trimpath would only compile everything again
		if path == p.pilot {
			flags = binary.Flags()
		}
		cmd := exec.Command("go", slices.Concat([]string{"build"}, flags, []string{"-o", path, "github.com/zorilla-grid/zorilla/cmd/" + pkg})...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
	}
	return p
}

// run returns a command that runs a job as a user would, on the client of the bench's network if it has
// one.
func (p *programs) run(b *testing.B, h *e2e.Bench, args ...string) *exec.Cmd {
	b.Helper()
	return p.command(h, append([]string{p.zorilla, "run", "--quiet", "--out", filepath.Join(b.TempDir(), "out")}, args...)...)
}

// firstByte runs a command to its end, and returns the time until its first byte of output. The output
// also goes to cmd.Stdout, if that is set.
func firstByte(b *testing.B, cmd *exec.Cmd) time.Duration {
	b.Helper()
	var first time.Time
	var stderr strings.Builder
	stopwatch := onWrite(sync.OnceFunc(func() { first = time.Now() }))
	cmd.Stdout = io.MultiWriter(stopwatch, cmp.Or(cmd.Stdout, io.Discard))
	cmd.Stderr = &stderr
	start := time.Now()
	if err := cmd.Run(); err != nil || first.IsZero() {
		b.Fatalf("%v: no output, or error %v: %s", cmd.Args, err, stderr.String())
	}
	return first.Sub(start)
}

func median(list []time.Duration) time.Duration {
	list = slices.Sorted(slices.Values(list))
	return (list[(len(list)-1)/2] + list[len(list)/2]) / 2
}

func ms(d time.Duration) float64 { return d.Seconds() * 1e3 }

// rounds is the number of measurements whose median is reported as a latency.
const rounds = 9

func (p *programs) localFirstOutput(b *testing.B) {
	h := e2e.NewBench(b, nil)
	app := h.Script("echo here\n")
	for b.Loop() {
		var took []time.Duration
		for range rounds {
			took = append(took, firstByte(b, p.run(b, h, app)))
		}
		b.ReportMetric(ms(median(took)), "ms")
		b.ReportMetric(ms(slices.Min(took)), "ms-at-best")
	}
}

// jobScript compares a job script with the same program without directives.
func (p *programs) jobScript(b *testing.B) {
	h := e2e.NewBench(b, nil)
	plain := h.Script("echo here\n")
	script := h.Script("#SBATCH -J first -t 5\necho here\n")
	for b.Loop() {
		var without, with []time.Duration
		for range 3 * rounds {
			without = append(without, firstByte(b, p.run(b, h, plain)))
			with = append(with, firstByte(b, p.run(b, h, script)))
		}
		b.ReportMetric(ms(median(with)), "ms")
		b.ReportMetric(ms(median(without)), "ms-without-directives")
	}
}

func (p *programs) siteFile(b *testing.B, h *e2e.Bench, extra string) string {
	b.Helper()
	path := filepath.Join(b.TempDir(), "sites.toml")
	text := "[site.bastion]\nurl = \"" + h.URL(h.Farm.Bastion) + "\"\nslots = 1\nuse = \"all\"\n" + extra
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		b.Fatal(err)
	}
	return path
}

func (p *programs) launches(b *testing.B) {
	for b.Loop() {
		dir := b.TempDir()
		rate, err := measureLaunches(b.Context(), process.Config{Root: filepath.Join(dir, "w"), Guard: []string{p.pilot, "guard"}, Slots: 2}, 2000)
		if err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(rate.Supervised, "launches/s")
		b.ReportMetric(rate.Bare, "launches/s-bare")
		b.ReportMetric(rate.Ratio(), "x-bare")
	}
}

func (p *programs) size(b *testing.B) {
	for b.Loop() {
		info, err := os.Stat(p.pilot)
		if err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(info.Size())/(1<<20), "MiB")
	}
}

// idle measures the memory of an idle pilot and hub, while their only worker sleeps.
func (p *programs) idle(b *testing.B) {
	farm := testbed.SSH(b)
	h := e2e.NewBench(b, farm)
	app := h.Script("echo here; sleep 8\n")
	for b.Loop() {
		cmd := p.run(b, h, "--sites", p.siteFile(b, h, ""), app)
		out, err := cmd.StdoutPipe()
		if err != nil {
			b.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			b.Fatal(err)
		}
		bufio.NewReader(out).ReadString('\n')
		var most int64
		for range 5 {
			<-time.After(time.Second)
			agents, err := farm.Bastion.Processes(b.Context(), "zorilla-pilot agent")
			if err != nil || len(agents) != 2 {
				b.Fatal(agents, err)
			}
			most = 0
			for _, a := range agents {
				status, err := farm.Bastion.Exec(b.Context(), "cat", fmt.Sprintf("/proc/%d/status", a.PID))
				if err != nil {
					b.Fatal(err)
				}
				most = max(most, field(string(status), "VmRSS:"))
			}
		}
		b.ReportMetric(float64(most)/1024, "MiB-resident")
		io.Copy(io.Discard, out)
		if err := cmd.Wait(); err != nil {
			b.Fatal(err)
		}
	}
}

// field returns a value from the contents of /proc/PID/status, in KiB.
func field(status, name string) int64 {
	_, rest, _ := strings.Cut(status, name)
	n, _ := strconv.ParseInt(strings.Fields(rest + " 0")[0], 10, 64)
	return n
}

// flat measures how much the peak memory of the launcher and the pilot grows between the first 0.5 GB of
// output and 5 GB.
func (p *programs) flat(b *testing.B) {
	h := e2e.NewBench(b, nil)
	app := h.Script("exec head -c 5000000000 /dev/zero\n")
	for b.Loop() {
		cmd := p.run(b, h, app)
		out, err := cmd.StdoutPipe()
		if err != nil {
			b.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			b.Fatal(err)
		}
		ctx, done := context.WithCancel(b.Context())
		var wg sync.WaitGroup
		var growth []int64
		wg.Go(func() { growth = peaks(ctx, cmd.Process.Pid) })
		n, err := io.Copy(io.Discard, out)
		done()
		wg.Wait()
		if werr := cmd.Wait(); werr != nil || err != nil || n < 5e9 {
			b.Fatal(n, err, werr)
		}
		b.ReportMetric(float64(growth[0])/1024, "MiB-launcher-growth")
		b.ReportMetric(float64(growth[1])/1024, "MiB-pilot-growth")
	}
}

// peaks polls a launcher and its pilot until ctx ends. It returns how many KiB the peak memory of each has
// grown after the first two seconds.
func peaks(ctx context.Context, launcher int) []int64 {
	first := make([]int64, 2)
	last := make([]int64, 2)
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return []int64{last[0] - first[0], last[1] - first[1]}
		case <-tick.C:
		}
		pids := []int{launcher, childAgent(launcher)}
		for i, pid := range pids {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
			if peak := field(string(status), "VmHWM:"); peak > 0 {
				last[i] = peak
				if n <= 8 {
					first[i] = peak
				}
			}
		}
	}
}

// childAgent finds the agent that a launcher started.
func childAgent(launcher int) int {
	all, _ := procstat.List("/proc")
	for _, p := range all {
		if p.Name == "zorilla-pilot" && p.Parent == launcher {
			return p.PID
		}
	}
	return 0
}
