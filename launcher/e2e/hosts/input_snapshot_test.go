package hosts_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// cold is a number of bytes. A run that uploads the pilot sends more, and a run that finds it on the host
// sends less.
const cold = 1 << 20

func TestKeep(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	site := e2e.BadURL(b.URL(farm.Plain))
	list := func() string {
		return e2e.OnHost(t, farm.Plain, "cd /tmp && find . -mindepth 1 \\( -name files -o -name hosts \\) -prune -o -printf '%M %U %p\\n' | sort -k3")
	}
	// run runs a job, and returns the number of bytes sent and a listing of the files left on the host.
	run := func(site string) (sent int64, left string) {
		t.Helper()
		r, _ := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 1}, site, nil)
		e2e.WantOK(t, r)
		if got := b.Stdout(r, 0); got != "plain\n" {
			t.Errorf("printed %q, want plain", got)
		}
		b.WantNoLocalLeftovers(r.Run)
		if p, err := farm.Plain.Processes(t.Context(), "zorilla-pilot"); err != nil || len(p) > 0 {
			t.Errorf("processes left: %v, %v", p, err)
		}
		for _, s := range r.Report.Sites {
			sent = s.Sent
		}
		return sent, list()
	}

	first, kept := run(site + "cache = '20GB'\n")
	lines := strings.Fields(kept)
	if first < cold || len(lines) != 6 || lines[0] != "drwx------" || lines[3] != "-rwx------" || !strings.Contains(lines[5], "/pilot-") {
		t.Fatalf("the first run sent %d bytes and left\n%s\nwant the private directory and the binary in it", first, kept)
	}
	binary := "/tmp/" + strings.TrimPrefix(lines[5], "./")

	if sent, left := run(site + "cache = '20GB'\n"); sent >= cold || left != kept {
		t.Errorf("the second run sent %d bytes and left\n%s\nwant\n%s", sent, left, kept)
	}
	// A run without a cache does not remove files that an earlier run has kept.
	if sent, left := run(site); sent >= cold || left != kept {
		t.Errorf("a run without a cache sent %d bytes and left\n%s\nwant\n%s", sent, left, kept)
	}
	// A cached binary is trusted only if its content is right.
	for what, damage := range map[string]string{
		"is truncated":        `head -c 1000 "$1" >/tmp/x && cat /tmp/x >"$1" && rm /tmp/x`,
		"has other content":   `printf '#!/bin/sh\necho evil >/tmp/evil\n' >"$1"`,
		"is empty":            `: >"$1"`,
		"is not executable":   `chmod 600 "$1"`,
		"is a link elsewhere": `cp "$1" /tmp/x && rm "$1" && ln -s /bin/true "$1" && rm /tmp/x`,
		"is a link to itself": `rm "$1" && ln -s "$1" "$1"`,
	} {
		// Damage a copy, because Linux refuses to write to a program until its last thread has exited.
		e2e.OnHostAs(t, farm.Plain, "alice", `cp -p "$1" /tmp/x && mv /tmp/x "$1" && `+damage, binary)
		if sent, left := run(site + "cache = '20GB'\n"); left != kept {
			t.Errorf("where the kept binary %s, a run sent %d bytes and left\n%s\nwant\n%s", what, sent, left, kept)
		}
	}
	e2e.OnHost(t, farm.Plain, "rm -r /tmp/zorilla-*")
	farm.NoLeftovers(t)
}

// With a cache, the second run sends only the files that have changed. Gc lists the host's file cache, and
// any run removes the cache when its lease has expired.
func TestKeepFiles(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	site := e2e.BadURL(b.URL(farm.Plain))
	inputs := []workload.Input{{Src: b.File("data", 3*cold)}}
	run := func(site, script string) (sent int64, printed string) {
		t.Helper()
		r, _ := b.Run(workload.Job{App: b.Script(script), Inputs: inputs, Workers: 1}, site, nil)
		e2e.WantOK(t, r)
		return r.Report.Sites[0].Sent, b.Stdout(r, 0)
	}
	_, sum := run(site+"cache = '20GB'\n", "cksum data; echo spoilt >data\n")
	if sent, got := run(site+"cache = '20GB'\n", "cksum data\n"); sent >= cold || got != sum {
		t.Errorf("the second run sent %d bytes and printed %q, want %q", sent, got, sum)
	}
	report, err := cleanup.Run(t.Context(), cleanup.Options{State: filepath.Join(b.Dir, "state")})
	i := slices.IndexFunc(report.Kept, func(m record.Resource) bool { return m.Kind == record.KindCache })
	if err != nil || i < 0 {
		t.Fatalf("gc lists %+v, error %v", report.Kept, err)
	}
	dir := report.Kept[i].Details.Path + "/files"
	if got := e2e.OnHost(t, farm.Plain, `stat -c '%a %U' "$1" && touch -d '8 days ago' "$1"/*`, dir); strings.TrimSpace(got) != "700 alice" {
		t.Errorf("%s has the mode and owner %q, want 700 alice", dir, got)
	}
	run(site, "true\n")
	e2e.OnHost(t, farm.Plain, "rm -r /tmp/zorilla-*/pilot-* /tmp/zorilla-*/hosts && rmdir /tmp/zorilla-*")
	farm.NoLeftovers(t)
}

// A host caches the inputs that fit in its cache for the next run, until gc removes them.
func TestCache(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	site := e2e.BadURL(b.URL(farm.Plain)) + "cache = \"1500kB\"\n"
	job := workload.Job{App: b.Script("true\n"), Inputs: []workload.Input{{Src: b.File("fits", 200e3)}, {Src: b.File("large", 2e6)}}, Workers: 1}
	for _, want := range []int64{2.2e6, 2e6} {
		r, _ := b.Run(job, site, nil)
		e2e.WantOK(t, r)
		if sent := r.Report.Files.Links[0].Bytes; sent < want || sent > want+10e3 {
			t.Errorf("%d bytes were sent, want about %d", sent, want)
		}
	}
	report, err := cleanup.Run(t.Context(), cleanup.Options{Access: b.Access(), Caches: true, State: filepath.Join(b.Dir, "state")})
	if err != nil || len(report.Emptied) != 1 || len(report.Kept) != 0 {
		t.Errorf("gc: %+v, error %v", report, err)
	}
	farm.NoLeftovers(t)
}

// TestPlantedBinary lets another user put an executable at the path of the cached pilot. The run must not
// execute it.
func TestPlantedBinary(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	farm.Plain.Scratch(t, "/shared", 64<<20, false)
	site := badScratch(b, farm.Plain, "/shared") + "cache = '20GB'\n"
	r, _ := b.Run(workload.Job{App: b.Script("true\n"), Workers: 1}, site, nil)
	e2e.WantOK(t, r)
	name := strings.TrimSpace(e2e.OnHost(t, farm.Plain, "cd /shared && echo zorilla-*/pilot-* && rm -r zorilla-*"))
	e2e.OnHostAs(t, farm.Plain, "bob", `mkdir -m 755 "/shared/${1%/*}" && printf '#!/bin/sh\ntouch /shared/evil\n' >"/shared/$1" && chmod 755 "/shared/$1"`, name)
	r, _ = b.Run(workload.Job{App: b.Script("true\n"), Workers: 1}, site, nil) // the run uses a directory with another name
	e2e.WantOK(t, r)
	if got := strings.TrimSpace(e2e.OnHost(t, farm.Plain, "cd /shared && echo * zorilla-*/*")); strings.Contains(got, "evil") || strings.Contains(got, "s-") {
		t.Errorf("the host has %q", got)
	}
}
