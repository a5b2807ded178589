package clusters_test

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// storedBytes is more than the 16 MiB up to which the hub of a cluster gets its own copy while the pilots are queued.
const storedBytes = 18_000_000

// countReceived is a shell command that prints the number of bytes that a host has received from others.
const countReceived = `awk '/:/ && !/lo:/ { n += $2 } END { printf "%d", n }' /proc/net/dev`

// receivedBy returns the sum of [countReceived] on some hosts.
func receivedBy(t *testing.T, hosts ...*testbed.Host) (sum int) {
	t.Helper()
	for _, h := range hosts {
		n, err := strconv.Atoi(e2e.OnHost(t, h, countReceived))
		if err != nil {
			t.Fatal(err)
		}
		sum += n
	}
	return sum
}

// readers returns a job whose workers print the inode, size and checksum of their input, and their host.
func readers(b *e2e.Bench, workers int) workload.Job {
	return workload.Job{App: b.Script("echo $(stat -Lc '%i %s' data) $(cksum <data) on ${ZORILLA_HOSTNAME:-$(uname -n)}\n"), Workers: workers,
		Inputs: []workload.Input{{Src: b.File("data", storedBytes), Dst: "data", ReadOnly: true}}}
}

// wantOneFile checks that all workers read the same file, and returns the number of hosts on which they
// ran.
func wantOneFile(b *e2e.Bench, r runner.Result, workers int) int {
	e2e.WantOK(b.T, r)
	files := make(map[string]bool)
	hosts := make(map[string]bool)
	for rank := range workers {
		file, host, _ := strings.Cut(b.Stdout(r, rank), " on ")
		files[file] = true
		hosts[host] = true
	}
	if len(files) != 1 || !strings.Contains(b.Stdout(r, 0), strconv.Itoa(storedBytes)) {
		b.T.Errorf("the workers have read %v, want one file", files)
	}
	return len(hosts)
}

// TestHostStoreSurvivesPilots kills all pilots of a host when half of their input has arrived. The new pilots fetch
// only the other half, and only once.
func TestHostStoreSurvivesPilots(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	number := func(script string) int {
		n, _ := strconv.Atoi(strings.TrimSpace(e2e.OnHost(t, farm.Plain, script)))
		return n
	}
	const stored = "du -B1 /tmp/zorilla-*/s-*/inputs-*/file-* 2>/dev/null | cut -f1"
	x := b.Start(readers(b, 2), fmt.Sprintf("[site.plain]\nurl = %q\npilots = 2\nslots = 1\n", b.URL(farm.Plain)),
		func(o *runner.Config) { o.UploadLimit = storedBytes / 4 })
	x.Worker(1, 1, record.WorkerStaging, 2*time.Minute)
	pilots := strings.Join(b.Agents(farm.Plain, x.Name, "pilot"), " ")
	before := number(fmt.Sprintf(`for i in $(seq 2000); do [ 0$(%s) -lt %d ] || break; sleep 0.05; done; kill -9 %s; %s`, stored, storedBytes/2, pilots, countReceived))
	r := x.End(2 * time.Minute)
	wantOneFile(b, r, 2)
	if rest := receivedBy(t, farm.Plain) - before; rest <= 0 || rest > storedBytes*9/10 {
		t.Errorf("the host received %d bytes after the crash, want half of %d", rest, storedBytes)
	}
	b.WantClean(r.Run)
}

// TestStoreOnSharedFileSystem checks that two nodes share one download, and need none in the next run. It counts at the
// nodes, because the launcher also sends a copy to the hub if the pilots are slow to start.
func TestStoreOnSharedFileSystem(t *testing.T) {
	long.Require(t)
	spec := e2e.Tulip()
	spec.Shared = "/shared"
	c, b := e2e.Cluster(t, spec)
	job := readers(b, 2)
	for _, copies := range []int{1, 0} {
		before := receivedBy(t, c.Nodes...)
		r, _ := b.Run(job, e2e.SiteOf(c, "scratch = '/shared'\nshared = '/shared'\ncache = '1GB'\ncores = 2"), nil)
		if hosts := wantOneFile(b, r, 2); hosts != 2 {
			t.Errorf("the workers were on %d hosts, want 2", hosts)
		}
		got := receivedBy(t, c.Nodes...) - before
		t.Logf("the nodes received %d bytes", got)
		if got > copies*storedBytes+storedBytes/2 {
			t.Errorf("the nodes received %d bytes, want at most %d copies of %d", got, copies, storedBytes)
		}
	}
	if report, err := cleanup.Run(t.Context(), cleanup.Options{Access: b.Access(), Caches: true, State: filepath.Join(b.Dir, "state")}); err != nil || len(report.Emptied) != 1 {
		t.Errorf("gc: %+v, error %v", report, err)
	}
	c.NoLeftovers(t)
}
