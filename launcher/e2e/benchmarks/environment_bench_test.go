package benchmarks_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Targets of BenchmarkEnvironment. One copy of some files is allowed 20 % more bytes on the link, for the headers
// of packets and for the messages of the run.
const (
	maxFirstRunRatio = 0.5
	maxCopies        = 1.2
	maxKeptOverhead  = 300 * time.Millisecond
)

// BenchmarkEnvironment sends a conda environment with Python, numpy and scipy to four hosts behind one link of
// 100 Mbit/s, and fails if a figure misses its target. It needs micromamba and about 6 GB of memory.
//
//	x-conda-pack       the first run, divided by conda-pack followed by scp and unpacking on all hosts at once
//	copies             bytes that the first run adds to the link, divided by the size of the packages
//	ms-more-kept       time that the packages add to a later run with a cache
//	copies-of-added    bytes that a run adds to the link after one package was added, divided by that package's size
func BenchmarkEnvironment(b *testing.B) {
	for b.Loop() {
		lab := newCondaLab(b)
		packed := lab.condaPack()
		unkept := lab.run("", false)
		first := lab.run("cache = '20GB'\n", true)
		var more []time.Duration
		var idle labRun
		for range 2*longRounds + 1 {
			idle = lab.run("cache = '20GB'\n", false)
			more = append(more, lab.run("cache = '20GB'\n", true).took-idle.took)
		}
		lab.onHosts("chmod -R u+w zorilla-*/packages && find zorilla-*/packages -delete") // frees memory; the package files remain
		lab.micromamba("install", "--freeze-installed", "babel")
		added := lab.run("cache = '20GB'\n", true)

		check := func(unit string, got, limit float64) {
			b.ReportMetric(got, unit)
			b.Logf("%s: %.2f (at most %.2f)", unit, got, limit)
			if got > limit {
				b.Errorf("%s misses its target", unit)
			}
		}
		b.Logf("conda-pack %.1f s, first run %.1f s, %d bytes of packages, %d more added", packed.Seconds(), first.took.Seconds(), first.size, added.size-first.size)
		check("x-conda-pack", first.took.Seconds()/packed.Seconds(), maxFirstRunRatio)
		check("copies", float64(first.sent-unkept.sent)/float64(first.size), maxCopies)
		check("ms-more-kept", ms(median(more)), ms(maxKeptOverhead))
		check("copies-of-added", float64(added.sent-idle.sent)/float64(added.size-first.size), maxCopies)
		b.ReportMetric(0, "ns/op")
	}
}

// labScratch is the directory for all large files on the hosts of a [condaLab].
const labScratch = "/scratch"

// A condaLab is a user with a conda environment, and a site with four hosts.
type condaLab struct {
	*e2e.Bench
	b      *testing.B
	wan    *testbed.WAN
	site   *testbed.Site
	prefix string // the conda environment
	packer string // the program conda-pack

	started bool // a run has started Python
}

func newCondaLab(b *testing.B) *condaLab {
	packer := filepath.Join(testbed.Conda(b, "conda-pack", "conda-pack"), "bin", "conda-pack")
	finder := binary.New(binary.Options{})
	b.Cleanup(func() { finder.Close() })
	pilot, err := finder.Find(b.Context(), "linux/"+runtime.GOARCH)
	must(b, err)
	b.Setenv("ZORILLA_PILOT", pilot.Path)
	b.Setenv("XDG_CACHE_HOME", b.TempDir())

	link := testbed.Line{Rate: 100e6}
	w := testbed.WideArea(b, testbed.Place{Name: "lab", Inner: 4, Up: link, Down: link})
	lab := &condaLab{Bench: e2e.NewBenchIn(b, w.Net), b: b, wan: w, site: w.Sites[0], prefix: filepath.Join(b.TempDir(), "env"), packer: packer}
	for _, h := range w.Hosts() {
		h.Scratch(b, labScratch, 3<<30, false)
	}
	lab.micromamba("create", "python", "numpy", "scipy")
	return lab
}

// micromamba changes the user's environment.
func (lab *condaLab) micromamba(command string, args ...string) {
	lab.runHere("micromamba", append([]string{command, "--yes", "--quiet", "--prefix", lab.prefix, "--channel", "conda-forge"}, args...)...)
}

func (lab *condaLab) runHere(program string, args ...string) {
	if out, err := exec.CommandContext(lab.b.Context(), program, args...).CombinedOutput(); err != nil {
		lab.b.Fatalf("%s: %v: %s", program, err, out)
	}
}

// onHosts runs a shell command in the scratch directory of each host.
func (lab *condaLab) onHosts(line string) {
	for _, h := range lab.site.Inner {
		e2e.OnHost(lab.b, h, "cd "+labScratch+" && "+line)
	}
}

// importPackages is the Python program that both methods run on each host.
const importPackages = "import numpy, scipy"

// condaPack returns the time to run Python on all hosts with conda-pack, scp and tar.
func (lab *condaLab) condaPack() time.Duration {
	began := time.Now()
	archive := filepath.Join(lab.Dir, "env.tar.gz")
	lab.runHere(lab.packer, "--quiet", "--prefix", lab.prefix, "--output", archive)
	const script = `scp -o HostKeyAlias="$1" -F "$0" "$2" "$1:$3/env.tar.gz" &&
		ssh -o HostKeyAlias="$1" -F "$0" "$1" "cd $3 && mkdir env && tar -xzf env.tar.gz -C env && env/bin/python env/bin/conda-unpack && env/bin/python -c '$4'"`
	g, ctx := errgroup.WithContext(lab.b.Context())
	for _, h := range lab.site.Inner {
		g.Go(func() error {
			out, err := lab.wan.Command(ctx, "sh", "-c", script, lab.wan.SSHConfig, h.Name, archive, labScratch, importPackages).CombinedOutput()
			if err != nil {
				return fmt.Errorf("%s: %w: %s", h.Name, err, out)
			}
			return nil
		})
	}
	must(lab.b, g.Wait())
	took := time.Since(began)
	lab.onHosts("find env env.tar.gz -delete")
	return took
}

// A labRun holds the measurements of one run.
type labRun struct {
	took time.Duration // from the search for the packages until the run has ended
	sent int64         // bytes that the link carried to the site
	size int64         // bytes of the packages for one host
}

// run runs one worker on each host, with more settings for the site. Only the first run with the packages starts
// Python, so that the later ones measure Zorilla and not Python.
func (lab *condaLab) run(settings string, withPackages bool) (m labRun) {
	traffic := func() int64 { return lab.wan.Traffic(lab.wan.Local, lab.site).Bytes }
	before := traffic()
	began := time.Now()
	job := workload.Job{App: "true", Runtime: "command", Workers: len(lab.site.Inner), JobOptions: workload.JobOptions{Network: wire.NetworkHost}}
	if withPackages {
		var err error
		job.Packages, err = software.Find(software.Options{Command: []string{"python"}, Dir: lab.Dir, Prefix: lab.prefix})
		must(lab.b, err)
		if !lab.started {
			job.App = "python"
			job.Args = []string{"-c", importPackages}
			lab.started = true
		}
	}
	r, events := lab.Run(job, lab.Cluster(lab.site, fmt.Sprintf("scratch = %q\n%s", labScratch, settings)), nil)
	m.took = time.Since(began)
	m.sent = traffic() - before
	e2e.WantOK(lab.b, r)
	for _, e := range events {
		switch d := e.Data.(type) {
		case record.PackagesFound:
			m.size = max(m.size, d.Bytes)
		case record.Warned:
			lab.b.Logf("warning: %s", d.Text)
		}
	}
	return m
}
