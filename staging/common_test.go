//go:build unix

package staging_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/staging"
)

// A host is a machine with several pilots that fetch the same project.
type host struct {
	*cachedProject
	session string
	set     staging.Name
	origin  *metered
}

func newHost(t *testing.T) *host {
	p := newCachedProject(t)
	p.put("large", p.files["large"][:3<<20])
	set := build(t, staging.Input{Src: p.dir, Dst: "."})
	return &host{p, t.TempDir(), set.Name(), &metered{Source: set}}
}

func (h *host) pilot(name string) *staging.Store {
	s, err := staging.OpenStore(filepath.Join(h.session, name), 0)
	must(h.t, err)
	s.Common = h.session
	h.t.Cleanup(func() { s.Close() })
	return s
}

func (h *host) fetch(s *staging.Store) error {
	return s.Fetch(h.t.Context(), request(serving(h.t, h.origin), h.set))
}

// checkWorker checks a worker's files, and how many bytes of content were sent since the last call.
func (h *host) checkWorker(s *staging.Store, content int64) {
	t := h.t
	dir := h.t.TempDir()
	t.Helper()
	must(t, staging.Materialize(t.Context(), h.set, s, openRoot(t, dir)))
	for name, want := range h.files {
		if got, err := os.ReadFile(filepath.Join(dir, name)); !bytes.Equal(got, want) {
			t.Errorf("the worker's copy of %s has wrong content, error %v", name, err)
		}
	}
	if sent := h.origin.bytes.Swap(0); sent < content || sent > content+listBytes {
		t.Errorf("%d bytes were sent, want %d plus the manifests", sent, content)
	}
}

// stored returns the sizes of the files in the session's directory, and their sum. Hard links are counted
// once.
func (h *host) stored() (sizes map[string]int64, all int64) {
	sizes = make(map[string]int64)
	seen := make(map[uint64]bool)
	must(h.t, filepath.Walk(h.session, func(path string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() && !seen[info.Sys().(*syscall.Stat_t).Ino] {
			seen[info.Sys().(*syscall.Stat_t).Ino] = true
			sizes[path] = info.Size()
			all = all + info.Size()
		}
		return err
	}))
	return sizes, all
}

// damage corrupts the last chunk of the large file, the medium file, and the last small file. It returns
// their total size.
func (h *host) damage() (content int64) {
	sizes, _ := h.stored()
	for path, size := range sizes {
		if size > listBytes {
			data, err := os.ReadFile(path)
			data[size-1]++
			must(h.t, err, os.WriteFile(path, data, 0o600), os.Chtimes(path, time.Time{}, time.Now().Add(time.Second)))
		}
	}
	return 256<<10 + 100<<10 + 3000
}

func TestOneCopyForAllPilots(t *testing.T) {
	h := newHost(t)
	pilots := []*staging.Store{h.pilot("a"), h.pilot("b"), h.pilot("c")}
	trees := make([]string, len(pilots))
	var wg sync.WaitGroup
	for i, s := range pilots {
		wg.Go(func() {
			err := h.fetch(s)
			if err == nil {
				trees[i], err = s.ReadOnlyTree(t.Context(), staging.ReadOnlyRequest{Job: testJob, Set: h.set, Paths: []string{"large"}})
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if sizes, all := h.stored(); all > projectBytes+2*listBytes {
		t.Errorf("the host stores %d bytes for a project of %d: %v", all, projectBytes, sizes)
	}
	for i, content := range []int64{projectBytes, 0, 0} { // the pilots drop the job one after the other
		h.checkWorker(pilots[i], content)
		got, err := os.ReadFile(trees[i] + "/large")
		if info, _ := os.Stat(trees[i] + "/large"); !bytes.Equal(got, h.files["large"]) || info.Mode() != 0o444 {
			t.Errorf("the shared read-only file has wrong content or is writable, error %v", err)
		}
		must(t, pilots[i].Drop(testJob))
	}
	if left, _ := h.stored(); len(left) > 0 {
		t.Errorf("files remain after all pilots dropped the job: %v", left)
	}
}

func TestNextPilotVerifiesAndResumes(t *testing.T) {
	h := newHost(t)
	first := h.pilot("a")
	next := h.pilot("b")
	must(t, h.fetch(first))
	h.checkWorker(first, projectBytes)
	must(t, os.RemoveAll(h.session+"/a")) // as the reaper of a killed pilot does
	lost := h.damage()
	must(t, h.fetch(next))
	h.checkWorker(next, lost)
}

func TestDamagedStoreIsRepaired(t *testing.T) {
	for _, shares := range []bool{true, false} {
		h := newHost(t)
		s := h.pilot("a")
		if !shares {
			s.Common = h.session + "/missing"
		}
		must(t, h.fetch(s))
		h.checkWorker(s, projectBytes)
		h.checkWorker(s, h.damage())
		h.checkWorker(s, 0)
	}
}

func TestFilesOfDeadPilotsAreRemoved(t *testing.T) {
	h := newHost(t)
	old := time.Now().Add(-time.Hour)
	dead := write(t, h.session+"/inputs-1/file", nil, 0o600)
	recent := write(t, h.session+"/inputs-2/file", nil, 0o600)
	must(t, os.Chtimes(filepath.Dir(dead), old, old), h.fetch(h.pilot("a")))
	_, err := os.Stat(recent)
	if _, gone := os.Stat(dead); gone == nil || err != nil {
		t.Errorf("Stat of the old file: %v, of the recent file: %v; want only the old file removed", gone, err)
	}
}
