package clusters_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// TestWANSwarm sends files to three clusters, one of which can reach the others only through the launcher.
func TestWANSwarm(t *testing.T) {
	long.Require(t)
	w := testbed.WideArea(t, testbed.Place{Name: "east", Inner: 2}, testbed.Place{Name: "west", Inner: 2}, testbed.Place{Name: "apart", Inner: 2})
	east := w.Sites[0]
	west := w.Sites[1]
	apart := w.Sites[2]
	w.SetPath(apart, east, testbed.Line{Loss: 1})
	w.SetPath(apart, west, testbed.Line{Loss: 1})
	b := e2e.NewBenchIn(t, w.Net)
	noise := b.File("noise", 6e6)
	text := bytes.Repeat([]byte("0.25,17,setosa\n"), 200_000)
	data, err := os.ReadFile(noise)
	if err == nil {
		err = os.WriteFile(filepath.Join(b.Dir, "csv"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	job := workload.Job{App: b.Script("cat noise csv | sha256sum\n"), Workers: 6, Inputs: []workload.Input{{Src: noise}, {Src: filepath.Join(b.Dir, "csv")}}}
	r, _ := b.Run(job, b.Cluster(east, "")+b.Cluster(west, "")+b.Cluster(apart, ""), func(o *runner.Config) { o.UploadLimit = 3e6 })
	e2e.WantOK(t, r)
	want := fmt.Sprintf("%x  -\n", sha256.Sum256(append(data, text...)))
	for rank := range job.Workers {
		if got := b.Stdout(r, rank); got != want {
			t.Errorf("worker %d printed %q, want %q", rank, got, want)
		}
	}
	t.Logf("%+v", r.Report.Files)
	into := make(map[string]record.LinkBytes)
	for _, l := range r.Report.Files.Links {
		if l.From != l.To {
			into[l.To] = record.LinkBytes{Bytes: into[l.To].Bytes + l.Bytes, Copies: into[l.To].Copies + l.Copies}
		}
		if l.From != "" && (l.From == "apart") != (l.To == "apart") {
			t.Errorf("files went from %s to %s, through the launcher", l.From, l.To)
		}
	}
	for _, s := range w.Sites {
		// On a busy machine some pieces are late and are sent twice.
		if l := into[s.Name]; l.Copies < 0.99 || l.Copies > 1.7 || float64(l.Bytes) > 0.97*l.Copies*float64(r.Report.Files.Size) {
			t.Errorf("site %s got %.2f copies in %d bytes, want one, compressed", s.Name, l.Copies, l.Bytes)
		}
	}
	files := e2e.Receipt(t, r).Files
	if files == nil || !slices.ContainsFunc(files.Links, func(l record.LinkBytes) bool { return l.From == "" && l.To == "apart" && l.Copies >= 0.99 }) {
		t.Errorf("the receipt has %+v, want a copy from the launcher to the site apart", files)
	}
	b.WantClean(r.Run)
}

// TestWANSwarmOfManyPieces sends a file set that is large enough to use several importers, and to fetch
// manifests from peers.
func TestWANSwarmOfManyPieces(t *testing.T) {
	long.Require(t)
	w := testbed.WideArea(t, testbed.Place{Name: "east", Inner: 3})
	for _, h := range w.Sites[0].Inner {
		h.Scratch(t, "/tmp", 1e9, false)
	}
	b := e2e.NewBenchIn(t, w.Net)
	dir := t.TempDir()
	for i := range 2000 {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%0200d", i)), fmt.Append(nil, i), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var data []byte // all chunks differ, and all are compressible
	for i := range 1030 {
		data = append(data, bytes.Repeat(fmt.Appendf(nil, "%7d\n", i), 32<<10)...)
	}
	if err := os.WriteFile(filepath.Join(dir, "data"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	r, _ := b.Run(workload.Job{App: b.Script("tail -n 1 in/data | grep 1029\n"), Workers: 3, Inputs: []workload.Input{{Src: dir, Dst: "in", ReadOnly: true}}},
		b.Cluster(w.Sites[0], "scratch = \"/tmp\"\n"), nil)
	e2e.WantOK(t, r)
	if l := r.Report.Files.Links[0]; l.From != "" || l.Copies > 1.05 {
		t.Errorf("got %+v, want one copy from the launcher", r.Report.Files)
	}
	b.WantClean(r.Run)
}

// TestWANInputAtSite sends a directory that is at one site to workers at that site, at another site, and
// on this machine.
func TestWANInputAtSite(t *testing.T) {
	long.Require(t)
	t.Parallel()
	w := testbed.WideArea(t, testbed.Place{Name: "east"}, testbed.Place{Name: "west", Inner: 2})
	east := w.Sites[0]
	west := w.Sites[1]
	b := e2e.NewBenchIn(t, w.Net)
	sites := fmt.Sprintf("[site.east]\nurl = %q\nslots = 1\n", b.URL(east.Head))
	sum := e2e.OnHost(t, east.Head, "mkdir /var/tmp/data && head -c 6000000 /dev/urandom | tee /var/tmp/data/x | cksum")
	job := workload.Job{App: b.Script("cksum <in/data/x\n"), Workers: 4, Inputs: []workload.Input{{Site: "east", Src: "/var/tmp/data", Dst: "in/data"}}}
	r, _ := b.Run(job, sites+b.Cluster(west, "")+"[site.here]\nurl = \"local:\"\nslots = 1\n", nil)
	e2e.WantOK(t, r)
	for rank := range job.Workers {
		if got := b.Stdout(r, rank); strings.TrimSpace(got) != strings.TrimSpace(sum) {
			t.Errorf("worker %d printed %q, want %q", rank, got, sum)
		}
	}
	reported := slices.ContainsFunc(r.Report.Files.Links, func(l record.LinkBytes) bool { return l.From == "east" && l.To == "west" && l.Copies > 0.9 })
	back := slices.ContainsFunc(r.Report.Files.Links, func(l record.LinkBytes) bool { return l.From == "west" && l.To == "east" })
	if direct := w.Traffic(east, west).Bytes; direct < 6e6 || !reported || back {
		t.Errorf("%d bytes went from east to west, and the report has %+v", direct, r.Report.Files)
	}

	// Each task finds the link to the input, even if the previous task removed it. It also gets an input
	// from a URL that only the site can reach.
	page, server := servedAt(t, east.Head)
	r, _ = b.Run(workload.Job{App: b.Script("test -s in/data/x && rm in/data && grep -q inside page\n"), Inputs: append(job.Inputs, page), Sweep: &tasks.Sweep{Numbers: []int{1, 2}}}, sites, nil)
	server.Close()
	e2e.WantOK(t, r)
	e2e.OnHost(t, east.Head, "rm -r /var/tmp/data")
	b.WantClean(r.Run)

	job.Workers = 1
	r, _ = b.Run(job, sites, nil)
	e2e.WantError(t, r.Err, "site east", "/var/tmp/data", "no such file")
	b.WantClean(r.Run)
}

// TestWANInputWithoutRoute sends a file that is at one site to a site that cannot reach it.
func TestWANInputWithoutRoute(t *testing.T) {
	long.Require(t)
	t.Parallel()
	w := testbed.WideArea(t, testbed.Place{Name: "east"}, testbed.Place{Name: "west"})
	east := w.Sites[0]
	west := w.Sites[1]
	w.SetPath(east, west, testbed.Line{Loss: 1})
	b := e2e.NewBenchIn(t, w.Net)
	sites := fmt.Sprintf("[site.east]\nurl = %q\nslots = 1\n[site.west]\nurl = %q\nslots = 1\n", b.URL(east.Head), b.URL(west.Head))
	e2e.OnHost(t, east.Head, "echo stored >/var/tmp/data")

	job := workload.Job{App: b.Script("grep stored data\n"), Workers: 2, Inputs: []workload.Input{{Site: "east", Src: "/var/tmp/data", Dst: "data"}}}
	r, events := b.Run(job, sites, nil)
	e2e.WantOK(t, r)
	if !slices.ContainsFunc(events, func(e record.Event) bool {
		warning, ok := e.Data.(record.Warned)
		return ok && warning.Site == "west" && strings.Contains(warning.Text, "east:/var/tmp/data")
	}) {
		t.Error("no warning names the input")
	}
	e2e.OnHost(t, east.Head, "rm /var/tmp/data")
	b.WantClean(r.Run)
}

// servedAt returns the input "page", whose URL only the given host can reach.
func servedAt(t *testing.T, h *testbed.Host) (workload.Input, *http.Server) {
	text := "inside " + rand.Text()
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
	t.Cleanup(func() { // remove the download from the user's cache
		file, _ := software.Download(context.WithoutCancel(t.Context()), "", "", sum, nil, func() {})
		os.Remove(file)
	})
	var l net.Listener
	if err := h.InNetwork(func() (err error) { l, err = net.Listen("tcp4", "127.0.0.1:81"); return err }); err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) })}
	go server.Serve(l)
	return workload.Input{Src: "http://" + l.Addr().String(), SHA256: sum, Dst: "page"}, server
}
