package clusters_test

import (
	"crypto/rand"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// With the key "cache" alone, the second run at a cluster neither sends nor installs packages, whether the nodes
// share the directory or not. Afterwards gc removes the cache from the head node and the compute nodes.
func TestPackageCache(t *testing.T) {
	long.Require(t)
	spec := e2e.Tulip()
	spec.Nodes = 2
	c, b := e2e.Cluster(t, spec)
	e2e.OnHostAs(t, c.Head, "alice", "mkdir /var/tmp/only-here")

	const dataBytes = 4 << 20
	data := make([]byte, dataBytes)
	rand.Read(data)
	command := []string{"python3", "-c", "import os, small; s = os.stat(small.__file__); print(s.st_ino, s.st_ctime_ns)"}
	found, err := software.Find(software.Options{Command: command, Dir: e2e.LockedProjectWith(t, data), Cache: filepath.Join(t.TempDir(), "cache")})
	if err != nil {
		t.Fatal(err)
	}
	job := workload.Job{App: command[0], Args: command[1:], Runtime: "command", Workers: 2, Packages: found}

	// run returns the installations that the workers have used, and the bytes sent to the site.
	run := func(cache string) (installations []string, sent int64) {
		began := time.Now()
		r, _ := b.Run(job, e2e.SiteOf(c, "cores = 2\ncache = '"+cache+"'"), e2e.PollOften)
		e2e.WantOK(t, r)
		installations = []string{b.Stdout(r, 0), b.Stdout(r, 1)}
		slices.Sort(installations)
		sent = r.Report.Sites[0].Sent
		t.Logf("cache %s: %d bytes in %v", cache, sent, time.Since(began).Round(100*time.Millisecond))
		return slices.Compact(installations), sent
	}
	gc := func(wantJobs bool) {
		t.Helper()
		report, err := cleanup.Run(t.Context(), cleanup.Options{Access: b.Access(), Caches: true, State: filepath.Join(b.Dir, "state")})
		if err != nil || len(report.Kept) > 0 {
			t.Fatalf("gc: %+v, error %v", report, err)
		}
		usedJobs := slices.ContainsFunc(report.Emptied, func(m record.Resource) bool { return m.Kind == record.KindNodeCaches })
		if usedJobs != wantJobs {
			t.Errorf("gc has removed %+v; want jobs on the nodes: %v", report.Emptied, wantJobs)
		}
	}

	for cache, want := range map[string]int{"/shared": 1, "1GB": 2, "/var/tmp/only-here": 2} {
		first, cold := run(cache)
		second, warm := run(cache)
		if len(first) != want || !slices.Equal(first, second) {
			t.Errorf("cache %s: the runs have used the installations %q and %q, want the same %d", cache, first, second, want)
		}
		if cold < dataBytes || warm > dataBytes/8 {
			t.Errorf("cache %s: the runs have sent %d and %d bytes, with packages of %d", cache, cold, warm, dataBytes)
		}
		gc(want > 1)
	}

	// Packages that exceed the limit are used with a warning, and removed at the end.
	r, events := b.Run(job, e2e.SiteOf(c, "cores = 2\ncache = '/shared:2MB'"), e2e.PollOften)
	e2e.WantOK(t, r)
	warned := slices.ContainsFunc(events, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && strings.Contains(w.Text, bytesize.Format(2e6))
	})
	if !warned {
		t.Error("no warning names the limit")
	}
	if left := strings.TrimSpace(e2e.OnHost(t, c.Head, "find /shared -type f -size +1M")); left != "" {
		t.Errorf("a cache of 2 MB holds %s", left)
	}
	gc(false)

	e2e.OnHostAs(t, c.Head, "alice", "rmdir /var/tmp/only-here")
	c.NoLeftovers(t)
}
