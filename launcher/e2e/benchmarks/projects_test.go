package benchmarks_test

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// projects runs the benchmarks of projects and sweeps.
func (p *programs) projects(b *testing.B) {
	b.Run("sweep-simulated", sweepSimulated)
	b.Run("sweep-100ms-away", sweepFar)
	b.Run("packages-second-run", p.packages)
	b.Run("small-files-near", func(b *testing.B) {
		farm := testbed.SSH(b)
		p.smallFiles(b, e2e.NewBench(b, farm), farm.Bastion, 5000, longRounds)
	})
	b.Run("small-files-100ms-away", func(b *testing.B) {
		h, host := farAway(b)
		p.smallFiles(b, h, host, 5000, longRounds)
	})
}

// longRounds is the number of rounds for measurements that take seconds.
const longRounds = 5

// sweepSimulated simulates 100,000 tasks on 1,000 slots, on one core. The targets are 10,000 tasks per
// second and fewer than 0.2 messages per task.
func sweepSimulated(b *testing.B) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for b.Loop() {
		start := time.Now()
		s, err := sim.RunSweep(sim.SweepConfig{Tasks: 100_000, Slots: 1000, Seed: 1}, func() time.Duration { return time.Since(start) })
		if err != nil || s.Done != s.Tasks || len(s.Violations) > 0 {
			b.Fatalf("%+v, error %v", s, err)
		}
		b.ReportMetric(s.Rate, "tasks/s")
		b.ReportMetric(s.Each, "messages/task")
		b.ReportMetric(100*s.Busy, "%-busy")
	}
}

// farAway returns a Bench, and a host that is 100 ms away from it.
func farAway(b *testing.B) (*e2e.Bench, *testbed.Host) {
	w := testbed.WideArea(b, testbed.Place{Name: "far"})
	w.SetRTT(w.Local, w.Sites[0], 100*time.Millisecond)
	return e2e.NewBenchIn(b, w.Net), w.Sites[0].Head
}

// sweepFar runs one-second tasks for a minute. The target is that slots are busy for 95 % of the time from
// the first grant until the last result is downloaded. The figure for the whole run also includes the
// login, the pilot's upload and the cleanup.
func sweepFar(b *testing.B) {
	const slots, seconds = 16, 60
	h, host := farAway(b)
	sweep := new(tasks.Sweep)
	for n := range slots * seconds {
		sweep.Numbers = append(sweep.Numbers, n)
	}
	for b.Loop() {
		r, events := h.Run(workload.Job{App: "sleep", Args: []string{"1"}, Runtime: "command", Sweep: sweep},
			fmt.Sprintf("[site.far]\nurl = %q\nslots = %d\n", h.URL(host), slots), nil)
		e2e.WantOK(b, r)
		var first, last time.Time
		for _, e := range events {
			switch e.Data.(type) {
			case record.WorkerChanged:
				first = cmp.Or(first, e.Time)
			case record.TasksEnded:
				last = e.Time
			}
		}
		b.ReportMetric(100*seconds/last.Sub(first).Seconds(), "%-busy")
		b.ReportMetric(100*seconds/r.Report.Wall, "%-busy-whole-run")
	}
}

// packages measures the time to the first output of a program whose packages are already installed, and
// compares it with a program without packages.
func (p *programs) packages(b *testing.B) {
	h := e2e.NewBench(b, nil)
	dir := e2e.LockedProject(b)
	path := "/usr/bin:/bin" // use the interpreter itself, not a version manager's wrapper
	if uv, err := exec.LookPath("uv"); err == nil {
		path = filepath.Dir(uv) + ":" + path
	}
	run := func(args ...string) time.Duration {
		cmd := p.run(b, h, args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Env, "PATH="+path, "XDG_CACHE_HOME="+filepath.Join(h.Dir, "cache"))
		return firstByte(b, cmd)
	}
	with := []string{"python3", "-c", "import small; print(small.word)"}
	without := []string{"--packages", "none", "python3", "-c", "print('none')"}
	run(with...) // installs the packages
	for b.Loop() {
		var took, none []time.Duration
		for range rounds {
			took = append(took, run(with...))
			none = append(none, run(without...))
		}
		b.ReportMetric(ms(median(took)), "ms")
		b.ReportMetric(ms(median(none)), "ms-without")
		b.ReportMetric(ms(median(took)-median(none)), "ms-more")
	}
}

// smallFiles measures the time to a program's first output on a host that has the pilot. It does so
// without files, with many files of 3 kB (cold), and with the same files cached on the host and one of
// them changed (warm). The baseline is tar | ssh.
//
// The metric x-tar is the time that the files add to a run, divided by the time of tar | ssh; the target
// is at most 1. The metric x-tar-net also excludes the login of tar | ssh, and x-tar-whole excludes
// nothing on either side.
func (p *programs) smallFiles(b *testing.B, h *e2e.Bench, host *testbed.Host, files, rounds int) {
	host.Scratch(b, "/tmp", 3e9, false)
	project := b.TempDir()
	sites := filepath.Join(b.TempDir(), "sites.toml")
	write := func(path string, data []byte) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
			b.Fatal(err)
		}
	}
	change := func(i int) {
		data := make([]byte, 3000)
		rand.Read(data)
		write(fmt.Sprintf("%s/d%d/f%d", project, i%(files/100), i), data)
	}
	for i := range files {
		change(i)
	}
	write(sites, fmt.Appendf(nil, "[site.a]\nurl = %q\nslots = 1\nuse = \"all\"\ncache = '20GB'\nscratch = \"/tmp\"\n", h.URL(host)))
	took := make(map[string][]time.Duration)
	sent := make(map[string]int64)
	run := func(name, dir string) {
		cmd := p.run(b, h, "--sites", sites, "--dir", dir, "echo", "here")
		if dir != "none" && files > 20_000 { // too many for a project
			cmd = p.run(b, h, "--sites", sites, "--dir", "none", "--input", dir, "echo", "here")
		}
		took[name] = append(took[name], firstByte(b, cmd))
		report, err := record.ReadReport(filepath.Join(cmd.Args[slices.Index(cmd.Args, "--out")+1], "report.json"))
		if err != nil {
			b.Fatal(err)
		}
		sent[name] = report.Sites[0].Sent
	}
	shell := func(name, line string) {
		took[name] = append(took[name], firstByte(b, h.Net.Command(b.Context(), "sh", "-c", line, "sh", h.Net.SSHConfig, host.Name, project)))
	}
	run("the pilot's upload", "none")
	for b.Loop() {
		for i := range rounds {
			shell("ssh", `ssh -F "$1" "$2" echo here`)
			shell("tar-ssh", `tar -C "$3" -c . | ssh -F "$1" "$2" 'mkdir /tmp/copy && tar -C /tmp/copy -x && echo here'`)
			e2e.OnHost(b, host, "rm -rf /tmp/copy /tmp/zorilla-*/files")
			run("without", "none")
			run("cold", project)
			change(i)
			run("warm", project)
		}
		of := func(name string) float64 { return ms(median(took[name])) }
		for _, name := range []string{"ssh", "tar-ssh", "without", "cold", "warm"} {
			b.ReportMetric(of(name), "ms-"+name)
		}
		b.ReportMetric((of("cold")-of("without"))/of("tar-ssh"), "x-tar")
		b.ReportMetric((of("cold")-of("without"))/(of("tar-ssh")-of("ssh")), "x-tar-net")
		b.ReportMetric(of("cold")/of("tar-ssh"), "x-tar-whole")
		b.ReportMetric(float64(sent["cold"])/1e3, "kB-sent-cold")
		b.ReportMetric(float64(sent["warm"])/1e3, "kB-sent-warm")
	}
}
