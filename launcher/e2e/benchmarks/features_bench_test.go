//go:build unix

package benchmarks_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/e2e/busy"
)

// BenchmarkFeatures times each feature in testdata/features.txtar against the plain tool that it replaces. It does so on this
// machine and over SSH, at a usual size and at ten times that:
//
//	ZORILLA_TESTBED=install go test ./launcher/e2e/benchmarks -run '^$' -bench Features -benchtime 1x -timeout 1h
//
// Select measurements as in -bench Features/each-small/local/1x. The metric x-plain is Zorilla's time divided by the tool's, and MB
// is the memory of the largest process that Zorilla's command has waited for.
func BenchmarkFeatures(b *testing.B) {
	testbed.Require(b, "rsync")
	archive, err := txtar.ParseFile("testdata/features.txtar")
	must(b, err)
	dir := busy.Programs(b)
	p := &programs{dir: dir, zorilla: filepath.Join(dir, "zorilla"), pilot: filepath.Join(dir, "zorilla-pilot")}
	goAPI := filepath.Join(b.TempDir(), "goapi")
	output(b, exec.Command("go", "build", "-buildvcs=false", "-o", goAPI, "./testdata/goapi"))

	for _, file := range archive.Files {
		heading := strings.Fields(file.Name)
		size, err := strconv.Atoi(heading[1])
		must(b, err)

		for _, site := range heading[2:] {
			for _, factor := range []int{1, 10} {
				b.Run(fmt.Sprintf("%s/%s/%dx", heading[0], site, factor), func(b *testing.B) {
					script := string(archive.Comment) + string(file.Data)
					f := newFeature(b, p, script, site, factor*scaled(size))
					f.env = append(f.env, "GO_API="+goAPI)
					f.measure()
				})
			}
		}
	}
}

// A feature is one section of features.txtar, at one site and in one size.
type feature struct {
	*programs
	b     *testing.B
	bench *e2e.Bench
	env   []string
	dir   string // has the script, the project, and the files in which the script leaves its output and its time

	answer string  // the first contender's answer, which all others must repeat
	memory float64 // the largest resident size of Zorilla's commands, in MB
}

func newFeature(b *testing.B, p *programs, script, site string, size int) *feature {
	f := &feature{programs: p, b: b, bench: e2e.NewBench(b, testbed.SSH(b)), dir: b.TempDir()}
	must(b, os.Mkdir(filepath.Join(f.dir, "project"), 0o700))
	must(b, os.WriteFile(filepath.Join(f.dir, "script"), []byte(script), 0o600))
	source, err := filepath.Abs("../../python")
	must(b, err)

	f.env = []string{
		"PATH=" + p.dir + ":/usr/bin:/bin",
		"PYTHONPATH=" + source,
		"POOL_PYTHON=" + python(testbed.Venv(b, "joblib", "joblib", "cloudpickle")),
		fmt.Sprint("N=", size),
		fmt.Sprint("CORES=", runtime.NumCPU()),
		"SITE=local:",
		"SSH=",
	}
	if site == "ssh" {
		farm := f.bench.Farm
		farm.Bastion.Scratch(b, "/tmp", 16e9, false)
		f.env = append(f.env, "SITE="+f.bench.URL(farm.Bastion), "SSH=ssh -F "+farm.SSHConfig)
	}
	return f
}

func (f *feature) measure() {
	f.call("prepare")
	for f.b.Loop() {
		times := compete(f.b, 3, []contender{f.contender(zorilla, "ours"), f.contender("plain", "plain")})
		f.b.ReportMetric(times[0].took.Seconds(), "s")
		f.b.ReportMetric(times[0].took.Seconds()/times[1].took.Seconds(), "x-plain")
		f.b.ReportMetric(f.memory, "MB")
	}
}

// call runs a function of the script in the project, and returns its output.
func (f *feature) call(function string) string {
	cmd := f.command(f.bench, "bash", "-o", "pipefail", "-ec", ". ../script; "+function)
	cmd.Dir = filepath.Join(f.dir, "project")
	cmd.Env = append(cmd.Env, f.env...)
	printed := output(f.b, cmd)
	if usage, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok && strings.HasPrefix(function, "ours") {
		f.memory = max(f.memory, float64(usage.Maxrss)*1024/1e6)
	}
	return printed
}

// contender returns the contender that runs a function of the script.
func (f *feature) contender(name, function string) contender {
	return contender{name, func() time.Duration {
		f.call("reset")
		began := time.Now()
		f.call(function + " >../output")
		took := time.Since(began)

		answer := f.call("answer | sort | cksum")
		isEmpty := slices.Equal(strings.Fields(answer)[1:], []string{"0"})
		if f.answer == "" {
			f.answer = answer
		}
		if isEmpty || answer != f.answer {
			f.b.Fatalf("the answer of %s has the checksum and size %q, want %q and some text", name, answer, f.answer)
		}

		if own, err := os.ReadFile(filepath.Join(f.dir, "took")); err == nil {
			return parseTime(f.b, string(own))
		}
		return took
	}}
}
