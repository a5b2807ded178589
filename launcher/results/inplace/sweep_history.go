package inplace

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// historyName is the file in the output directory of a sweep that stores its [SweepHistory].
const historyName = ".inplace-history"

// A SweepHistory records what the runs of a sweep have done to the user's files. A later run needs it to tell results
// from the user's own changes. Its local paths have no links in their parent directories.
type SweepHistory struct {
	Placed  map[string]Placed // the files that were put in place, by local path
	Moved   map[string]string // the local path of each result, by the slash-separated name that it had in the output directory
	Dirs    map[string]bool   // the directories that were created
	Removed map[string]bool   // the paths that tasks have removed

	// Edits holds the digests of the results that replaced a file of the user, by local path. It is empty unless tasks
	// have their own inputs.
	Edits map[string][]byte

	Remote bool // some task may have run on another machine
}

// ReadSweepHistory returns the history of the sweep with the given output directory. It is empty if no result was put in place.
func ReadSweepHistory(out string) (*SweepHistory, error) {
	h := &SweepHistory{
		Placed:  make(map[string]Placed),
		Moved:   make(map[string]string),
		Dirs:    make(map[string]bool),
		Removed: make(map[string]bool),
		Edits:   make(map[string][]byte),
	}
	f, err := os.Open(filepath.Join(out, historyName))
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	if err := gob.NewDecoder(f).Decode(h); err != nil {
		return nil, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return h, nil
}

// Created reports whether the sweep has created an absolute path.
func (h *SweepHistory) Created(path string) bool {
	path = historyKey(path)
	_, isPlaced := h.Placed[path]
	return isPlaced && h.Edits[path] == nil || h.Dirs[path]
}

// Explains reports whether the sweep, and not the user, has caused the current state of an absolute path.
func (h *SweepHistory) Explains(path string) bool {
	path = historyKey(path)
	placed, isPlaced := h.Placed[path]
	info, err := os.Lstat(path)
	switch {
	case isPlaced && h.Edits[path] == nil:
		return true
	case err != nil:
		return h.Removed[path]
	case !isPlaced || placed.Size != info.Size():
		return false
	}
	return bytes.Equal(digestOf(path), h.Edits[path])
}

func historyKey(path string) string {
	return filepath.Join(project.Real(filepath.Dir(path)), filepath.Base(path))
}

// digestOf returns the digest of a regular file, or nil if it cannot be read.
func digestOf(path string) []byte {
	f, err := os.OpenFile(path, disk.ReadFlags, 0)
	if err != nil {
		return nil
	}
	defer f.Close()

	h := blake3.New()
	if _, err := io.Copy(h, f); err != nil {
		return nil
	}
	return h.Sum(nil)
}

// continueHistory lets a further run of a sweep treat the files of the earlier runs as theirs.
func (r *Run) continueHistory() error {
	h, err := ReadSweepHistory(r.Out)
	if err != nil {
		return err
	}

	r.AllLocal = r.AllLocal && !h.Remote // the tasks' directories may hold code that was withheld
	r.Placed = merged(h.Placed, r.Placed)
	for path, p := range r.Placed {
		if r.Unnamed[p.Done] {
			p.Done = ""
			r.Placed[path] = p
		}
	}
	return nil
}

// saveHistory adds the applied results to the sweep's history. It must be called before they are removed from the
// tasks' directories.
func (p *putter) saveHistory(failed map[string]bool) error {
	h, err := ReadSweepHistory(p.Out)
	if err != nil {
		return err
	}

	for _, f := range p.applied {
		if f.info.IsDir() {
			if f.old == nil {
				h.Dirs[f.path] = true
			}
			continue
		}

		for _, c := range f.copies {
			h.Moved[filepath.ToSlash(c.path[len(p.Out)+1:])] = f.path
		}
		_, wasPlaced := h.Placed[f.path]
		editsInput := f.old != nil && !wasPlaced && len(p.Each) > 0 || h.Edits[f.path] != nil
		if editsInput && !f.conflicts() {
			h.Edits[f.path] = digestOf(f.path)
		}
	}
	for _, path := range p.removed {
		h.Removed[path] = true
	}

	p.notePlaced(p.applied, failed)
	maps.Copy(h.Placed, p.Placed)
	h.Remote = !p.AllLocal

	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(h); err != nil {
		return err
	}
	return disk.WriteFile(filepath.Join(p.Out, historyName), b.Bytes(), p.mask&0o666)
}
