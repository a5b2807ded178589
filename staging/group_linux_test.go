package staging_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

const groupedFiles = 1200

// newGroupedProject returns a project with enough small files for grouping, and with files that cannot be
// grouped between them.
func newGroupedProject(t *testing.T) *cachedProject {
	p := newCachedProject(t)
	for i := range groupedFiles {
		p.put(fmt.Sprintf("g/%d/%d", i%7, i), random(1+i*37%5000))
	}
	p.put("g/3/empty", nil)
	p.put("g/3/zeros", make([]byte, 100))
	p.put("g/3/middle", random(40<<10))
	p.put(".zorilla-words", []byte("TOKEN=secret"))
	snapshot, err := staging.NewInputSnapshot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { snapshot.Close() })
	p.options = staging.BuildOptions{Snapshot: snapshot, Group: true}
	return p
}

func TestGroupsFetchOnlyChanges(t *testing.T) {
	p := newGroupedProject(t)
	set := p.build()
	chunks := make(map[wire.Digest]bool)
	for f := range set.All() {
		if f.Grouped() {
			chunks[f.Chunks[0].Digest] = true
		}
	}
	if n := len(chunks); n < groupedFiles/30 || n > groupedFiles/5 {
		t.Errorf("got %d groups for %d files, want 5 to 30 files per group", n, groupedFiles)
	}
	if sent := p.runPilot(); sent != set.Payload() {
		t.Errorf("%d bytes were sent, want %d", sent, set.Payload())
	}
	p.each(func(path string, data []byte) error {
		if bytes.Contains(data, p.files[".zorilla-words"]) {
			return errors.New("the cache contains the job's arguments")
		}
		return nil
	})
	for what, name := range map[string]string{"changed": "g/0/7", "added": "g/0/14a"} {
		p.put(name, random(4000))
		sent := p.runPilot()
		lists := set.Payload() - set.Stored()
		if sent > lists+3*wire.MaxGroup {
			t.Errorf("one file %s: %d bytes of content and %d of manifests were sent, want at most three groups", what, sent-lists, lists)
		}
	}
}

func TestGroupAlteredOnDisk(t *testing.T) {
	p := newGroupedProject(t)
	p.runPilot(func() {
		p.each(func(path string, data []byte) error { // the cache's files are hard links to the store's files
			if i := bytes.Index(data, p.files["g/1/8"]); i >= 0 {
				data[i]++
				return os.WriteFile(path, data, 0o600)
			}
			return nil
		})
	})
}

// A file that changes between the walk and the reading of its group is read again individually.
func TestGroupedFileChanges(t *testing.T) {
	p := newGroupedProject(t)
	p.options.Exclude = func(dir string) bool {
		if filepath.Base(dir) == "6" {
			p.put("g/0/7", random(10))
			delete(p.files, "g/0/14")
			must(t, os.Remove(p.dir+"/g/0/14"))
		}
		return false
	}
	p.runPilot()
}

func TestGroupsAreShared(t *testing.T) {
	p := newGroupedProject(t)
	set := p.build()
	s := openStore(t, 0)
	must(t, s.Fetch(t.Context(), request(serving(t, set), set.Name())))
	dir, err := s.ReadOnlyTree(t.Context(), staging.ReadOnlyRequest{Job: testJob, Set: set.Name(), Paths: []string{"g/3"}})
	must(t, err)
	for _, name := range []string{"g", "g/3", "g/3/10", "g/3/empty", "g/3/middle"} {
		info, err := os.Stat(filepath.Join(dir, name))
		must(t, err)
		if got, _ := os.ReadFile(filepath.Join(dir, name)); info.Mode()&0o222 != 0 || !slices.Equal(got, p.files[name]) {
			t.Errorf("%s is writable or has wrong content: mode %v, %d bytes", name, info.Mode(), len(got))
		}
	}
}

// Results with groups are rejected. The launcher would write a whole chunk for each file, which is more
// than it has counted against its limits.
func TestResultsHaveNoGroups(t *testing.T) {
	set := newGroupedProject(t).build()
	_, err := staging.NewResults(openRoot(t, t.TempDir())).Fetch(t.Context(), resultRequest(serving(t, set), set.Name()), 0, 1)
	if !errors.Is(err, wire.ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
}
