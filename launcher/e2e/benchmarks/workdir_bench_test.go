package benchmarks_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// A projectShape is a sweep of tasks that take a second, in a project that is expensive to copy.
type projectShape struct {
	name        string
	project     string // describes the files
	tasks, jobs int
	files, size int // the number of files, and the bytes of each
}

var (
	manyFiles = projectShape{name: "files", project: "5000 files", tasks: 256, jobs: 64, files: 5000, size: 2000}
	largeFile = projectShape{name: "large-input", project: "200 MB", tasks: 128, jobs: 32, files: 1, size: 200e6}
)

func (p projectShape) work() string {
	return fmt.Sprintf("%d tasks of 1 s on %d slots, project of %s", scaled(p.tasks), p.jobs, p.project)
}

// A projectSweep has a method for each contender. They all run in one project.
type projectSweep struct {
	echoSweep
	shape projectShape
}

// projectTask is the script of a task. It reads the project, and prints its number.
const projectTask = `sleep 1; head -c 1 data/0/0 >/dev/null; echo {}`

func newProjectSweep(b *testing.B, p *programs, bench *e2e.Bench, shape projectShape) *projectSweep {
	s := &projectSweep{echoSweep{programs: p, b: b, bench: bench, tasks: scaled(shape.tasks), dir: b.TempDir()}, shape}
	data := make([]byte, shape.size)
	for i := range shape.files {
		dir := filepath.Join(s.dir, "data", fmt.Sprint(i/200))
		rand.Read(data)
		must(b, os.MkdirAll(dir, 0o700))
		must(b, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), data, 0o600))
	}
	return s
}

// run times a script that prints the number of each task. It gets the number of slots and a task's script as $1 and $2.
func (s *projectSweep) run(script string, args ...string) time.Duration {
	printed, took := s.shell(script, append([]string{fmt.Sprint(s.shape.jobs), projectTask}, args...)...)
	s.checkLines(printed)
	return took
}

// at returns Zorilla's contender for the flags that choose a site.
func (s *projectSweep) at(site string) contender {
	return contender{zorilla, func() time.Duration {
		const script = `"$3" run --quiet $4 --set slots=$1 --out "$5" --array 1-$TASKS sh -c "$2"`
		return s.run(script, s.zorilla, site, filepath.Join(s.b.TempDir(), "out"))
	}}
}

func (s *projectSweep) xargs() time.Duration {
	return s.run(`seq $TASKS | xargs -P $1 -I{} sh -c "$2"`)
}

func (s *projectSweep) parallel() time.Duration {
	return s.run(`seq $TASKS | PARALLEL_SHELL=/bin/sh parallel -j $1 "$2"`)
}

// project returns the table's row for a sweep on this machine. The target is 1.5 times the time of xargs.
func (t *tableRun) project(shape projectShape) func(*testing.B) []timing {
	return func(b *testing.B) []timing {
		s := newProjectSweep(b, t.programs, e2e.NewBench(b, testbed.SSH(b)), shape)
		list := []contender{s.at("--site local:")}
		if t.debian(b, "GNU parallel", "parallel") {
			list = append(list, contender{"GNU parallel", s.parallel})
		}
		if t.debian(b, "xargs", "findutils") {
			list = append(list, contender{"xargs", s.xargs})
		}
		return compete(b, 3, list, zorilla)
	}
}

// BenchmarkProjectOverSSH runs the table's sweeps in a project on an SSH host that allows overlayfs, and on one without user
// namespaces. It reports their times divided by that of xargs on this machine. The hosts' scratch directories are in memory.
func BenchmarkProjectOverSSH(b *testing.B) {
	hosts := []testbed.Oddity{{Name: "overlay"}, testbed.NoUserNamespaces("copies")}
	bench := e2e.NewBenchIn(b, testbed.OddHosts(b, hosts...).Net)
	p := buildPrograms(b)
	b.Setenv("ZORILLA_PILOT", p.pilot)
	for _, host := range hosts {
		bench.Net.Host(host.Name).Scratch(b, "/tmp", 10e9, false)
	}

	for _, shape := range []projectShape{manyFiles, largeFile} {
		b.Run(shape.name, func(b *testing.B) {
			s := newProjectSweep(b, p, bench, shape)
			list := []contender{{"xargs", s.xargs}}
			for _, host := range hosts {
				list = append(list, contender{host.Name, s.at("--set use=all --site " + bench.URL(bench.Net.Host(host.Name))).run})
			}

			for b.Loop() {
				times := compete(b, 1, list)
				for _, t := range times[1:] {
					b.ReportMetric(t.took.Seconds()/times[0].took.Seconds(), "x-xargs-"+t.name)
				}
			}
		})
	}
}
