package clusters_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A cluster without Java gets a runtime while its pilots are queued. It gets only one copy, although the pilots start
// before the transfer has ended.
func TestJavaDuringQueueWait(t *testing.T) {
	long.Require(t)
	job := jarJob(t)
	spec := e2e.Tulip()
	spec.Nodes = 2
	c := testbed.Clusters(t, spec).Clusters[0]
	for _, h := range []*testbed.Host{c.Head, c.Nodes[0], c.Nodes[1]} {
		e2e.OnHost(t, h, "mount -t tmpfs none /usr/lib/jvm\n"+testbed.EnlargeScratch)
	}
	received := func() int {
		text := e2e.OnHost(t, c.Head, `awk '$1 == "eth0:" { print $2 }' /proc/net/dev`)
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}

	e2e.OnHostAs(t, c.Head, "alice", "cd / && sbatch --exclusive -N 2 -J other -o /dev/null --wrap 'sleep 900'")
	run := e2e.NewBenchIn(t, c.Net).Start(job, e2e.SiteOf(c, "exclusive = true"), e2e.PollOften)
	const moreThanPilot = 40 << 20 // bytes
	e2e.Eventually(t, "the runtime is arriving", 5*time.Minute, func() bool { return received() > moreThanPilot })
	e2e.OnHost(t, c.Head, "scancel --name other")

	r := run.End(5 * time.Minute)
	e2e.WantOK(t, r)
	t.Logf("the cluster has received %d bytes; the report has %+v", received(), r.Report.Files)
	if links := r.Report.Files.Links; len(links) != 1 || links[0].Copies > 1.05 {
		t.Errorf("the files were sent as %+v, want one copy", links)
	}
}

// jarJob returns a job that runs an empty jar, with the fallback for Java.
func jarJob(t *testing.T) workload.Job {
	t.Helper()
	if _, err := exec.LookPath("javac"); err != nil {
		t.Skip("needs a JDK")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "App.java"), []byte("class App { public static void main(String[] args) {} }"), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "sh", "-c", "javac App.java && jar cfe app.jar App App.class")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	jar := filepath.Join(dir, "app.jar")
	layers, err := software.FindFallbacks(software.FallbackOptions{
		Calls:   command.Literal(dir, []string{jar}, false).Calls(),
		Runtime: "jvm",
		Dir:     dir,
		Cache:   filepath.Join(t.TempDir(), "cache"),
	})
	if err != nil {
		t.Fatal(err)
	}
	return workload.Job{App: jar, Workers: 2, Packages: layers}
}
