package packages

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// listsTest is a job with one layer, whose pilots report their packages over pipes.
type listsTest struct {
	*testing.T
	lists    *Lists
	record   *record.Dir
	events   *record.Emitter
	layer    *software.Layer
	warnings []record.Warned
	notes    []record.Noted
}

func newListsTest(t *testing.T, dirs ...string) *listsTest {
	t.Helper()
	x := &listsTest{T: t, layer: &software.Layer{From: "uv.lock", Dirs: dirs}}
	x.layer.Name = wire.Digest{1}
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	if x.record, err = state.Create(record.Header{Run: "abcdefgh"}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.record.Close() })

	x.events = record.NewEmitter("abcdefgh", x.record.Journal, func(e record.Event) {
		if w, ok := e.Data.(record.Warned); ok {
			x.warnings = append(x.warnings, w)
		}
		if n, ok := e.Data.(record.Noted); ok {
			x.notes = append(x.notes, n)
		}
	})
	x.lists = NewLists(new(workload.Job), "out", x.events.Emit)
	return x
}

// send reports the version of the package six from a site, and returns whether the launcher asked for the list.
func (x *listsTest) send(site, version string) (asked bool) {
	x.Helper()
	pilot, launcher := net.Pipe()
	defer launcher.Close()
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		list := inventory.List{{Ecosystem: inventory.Python, Name: "six", Version: version}}
		if err := inventory.Send(x.Context(), pilot, inventory.Report{Platform: software.LocalPlatform()}, list); err != nil {
			x.Error(err)
		}
	})
	report, err := transport.ReadRequest[inventory.Report](x.Context(), launcher, wire.StreamInventory)
	if err != nil {
		x.Fatal(err)
	}
	watched := &writeWatcher{Conn: launcher}
	if _, err := x.lists.Receive(x.Context(), watched, x.layer, site, report); err != nil {
		x.Error(err)
	}
	inventory.Confirm(launcher)
	return watched.written
}

type writeWatcher struct {
	net.Conn
	written bool
}

func (w *writeWatcher) Write(p []byte) (int, error) {
	w.written = true
	return w.Conn.Write(p)
}

// report ends the events, and returns the packages in the job's report.
func (x *listsTest) report() []record.PackagesReport {
	x.events.Close()
	return x.record.Journal.Report().Packages
}

// A list is sent, recorded and warned of once, however many pilots have it. This machine's list is never sent.
func TestListsAreComparedWithThisMachine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "six-1.15.dist-info"), 0o700); err != nil {
		t.Fatal(err)
	}
	x := newListsTest(t, dir)
	asked := []bool{x.send("lab", "1.15"), x.send("das", "1.17"), x.send("das", "1.17"), x.send("lab", "1.17")}
	if want := []bool{false, true, false, false}; !slices.Equal(asked, want) {
		t.Errorf("the launcher asked for the lists %v, want %v", asked, want)
	}
	got := x.report()
	if len(got) != 2 || len(got[0].Packages) != 1 || len(got[0].Differences) != 0 || len(got[1].Differences) != 1 || !slices.Equal(got[1].Sites, []string{"das", "lab"}) {
		t.Errorf("the report has %+v, want an equal list, and a different one at two sites", got)
	}
	if len(x.warnings) != 1 || x.warnings[0].Site != "das" || x.warnings[0].Code != record.WarnPackagesDiffer {
		t.Fatalf("got the warnings %+v, want one for site das", x.warnings)
	}
	golden.Check(t, "", filepath.ToSlash(format.WithHints(x.warnings[0].Text, x.warnings[0].Hints)))
}

// A site gets one note if its complete list is this machine's, and the interpreters may be asked here.
func TestListsAreComplete(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "conda-meta", "tree-2.0-0.json"), 0o700); err != nil {
		t.Fatal(err)
	}
	here := inventory.Read(dir).Digest()

	for name, c := range map[string]struct {
		list         wire.Digest
		interpreters *workload.Interpreters
		notes        int
	}{
		"equal":     {here, new(workload.Interpreters), 1},
		"different": {wire.Digest{1}, new(workload.Interpreters), 0},
		"untrusted": {here, nil, 0},
	} {
		x := newListsTest(t, dir)
		x.lists.job.Interpreters = c.interpreters
		for range 2 {
			if _, err := x.lists.Receive(t.Context(), nil, x.layer, "lab", &inventory.Report{List: c.list, Complete: true}); err != nil {
				t.Fatal(err)
			}
		}
		x.report()
		if len(x.notes) != c.notes {
			t.Errorf("%s: got the notes %+v, want %d", name, x.notes, c.notes)
		}
	}
}

// Without an installation on this machine, the first site is the reference.
func TestListsAreComparedWithEachOther(t *testing.T) {
	t.Parallel()
	x := newListsTest(t)
	x.send("lab", "1.15")
	x.send("das", "1.17")
	want := []inventory.Difference{{Ecosystem: inventory.Python, Name: "six", Change: inventory.OtherVersion, Reference: "1.15", Installed: "1.17"}}
	if got := x.report(); len(got) != 2 || got[0].ComparedWith != "" || !slices.Equal(got[1].Differences, want) {
		t.Errorf("the report has %+v, want the differences %+v for the second list only", got, want)
	}
}

// A site cannot fill the report with ever new lists.
func TestListsOfASiteAreLimited(t *testing.T) {
	t.Parallel()
	x := newListsTest(t)
	for i := range maxSiteLists + 1 {
		x.send("lab", string(rune('a'+i)))
	}
	if got := len(x.report()); got != maxSiteLists {
		t.Errorf("the report has %d lists, want %d", got, maxSiteLists)
	}
}

func TestOnlySlowInstallationIsNoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newListsTest(t)
		ended, cancel := context.WithCancel(t.Context())
		x.lists.Installing(t.Context(), "fast", x.layer)
		x.lists.Installing(t.Context(), "slow", x.layer)
		x.lists.Installing(ended, "cancelled", x.layer)
		x.send("fast", "1.0")
		cancel()

		<-time.After(slowInstallation)
		synctest.Wait()
		x.events.Close()
		if len(x.notes) != 1 || x.notes[0].Site != "slow" {
			t.Errorf("notes = %v, want one for the slow site", x.notes)
		}
	})
}
