package project

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// historyName is the file in the output directory of a sweep that stores its [SweepHistory].
const historyName = ".inplace-history"

// A SweepHistory records the changes that the runs of a sweep have made to the user's files. A later run uses it to
// distinguish results from the user's own edits. Its local paths have no links in their parent directories.
//
// A [PlacedList] has another purpose: it decides which files later runs send, and does not know which run wrote them.
type SweepHistory struct {
	Placed  map[string]SweepFile // the files that were put in place, by local path
	Moved   map[string]string    // the local path of each result, by the slash-separated name that it had in the output directory
	Dirs    map[string]bool      // the directories that were created
	Removed map[string]bool      // the paths that tasks have removed

	// Edits holds the digests of the results that replaced a file of the user, by local path. It is empty unless tasks
	// have their own inputs.
	Edits map[string][]byte

	Originals map[string]Original // the inputs that tasks have written to, by local path

	Remote bool // some task may have run on another machine

	Out string // the output directory at the time of [SweepHistory.Save]
}

// A SweepFile is a file that a run of a sweep has put in place.
type SweepFile struct {
	Done     string // directory of a task that wrote the file and will not run again; empty if none
	Size     int64
	Modified time.Time

	WasUsers bool // a file of the user had this path before the sweep wrote it
	Edited   bool // Size and Modified describe the user's edit of a result that no longer counts
}

// An Original describes an input that the tasks of a sweep have written to.
type Original struct {
	Backup  string   // the slash-separated name of its last version from the user, in the output directory
	Results [][]byte // the digests of the results that have replaced that version; empty if none has differed from it
}

// Describes reports whether the file has not changed.
func (f SweepFile) Describes(info fs.FileInfo) bool {
	return f.Size == info.Size() && f.Modified.Equal(info.ModTime())
}

// ReadSweepHistory returns the history of the sweep with the given output directory. It is empty if no result was put in place.
func ReadSweepHistory(out string) (*SweepHistory, error) {
	h := &SweepHistory{
		Placed:  make(map[string]SweepFile),
		Moved:   make(map[string]string),
		Dirs:    make(map[string]bool),
		Removed: make(map[string]bool),
		Edits:   make(map[string][]byte),

		Originals: make(map[string]Original),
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
	if out := Resolved(out); h.Out != "" && h.Out != out {
		h.moveTo(out)
		h.Out = out
	}
	return h, nil
}

// moveTo adapts the paths to a project that was moved or copied together with its output directory.
func (h *SweepHistory) moveTo(out string) {
	move := func(path string) string {
		rel, err := filepath.Rel(h.Out, path)
		if err != nil { // another drive of Windows
			return path
		}
		return filepath.Join(out, rel)
	}

	h.Placed = mapKeys(h.Placed, move)
	h.Edits = mapKeys(h.Edits, move)
	h.Dirs = mapKeys(h.Dirs, move)
	h.Removed = mapKeys(h.Removed, move)
	h.Originals = mapKeys(h.Originals, move)
	for name, path := range h.Moved {
		h.Moved[name] = move(path)
	}
}

// mapKeys returns a copy of m with f applied to each key.
func mapKeys[V any](m map[string]V, f func(string) string) map[string]V {
	mapped := make(map[string]V, len(m))
	for key, v := range m {
		mapped[f(key)] = v
	}
	return mapped
}

// Save writes the history to an output directory durably.
func (h *SweepHistory) Save(out string, perm fs.FileMode) error {
	h.Out = Resolved(out)

	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(h); err != nil {
		return err
	}
	return disk.WriteFile(filepath.Join(out, historyName), b.Bytes(), perm)
}

// AddEdit records that the file at a local path is a result that has replaced a file of the user.
func (h *SweepHistory) AddEdit(path string) { h.Edits[path] = editDigest(path) }

// HasResults reports whether the sweep has put any result in place. The history may be nil.
func (h *SweepHistory) HasResults() bool {
	return h != nil && len(h.Placed)+len(h.Dirs)+len(h.Originals) > 0
}

// IsResult reports whether a path would not exist without the sweep, so that its tasks must not get it. A directory
// counts unless the user has added a file. The path has no links in its parent directories. The history may be nil.
func (h *SweepHistory) IsResult(path string) bool {
	if h == nil {
		return false
	}
	if placed, isPlaced := h.Placed[path]; isPlaced {
		_, isInput := h.Originals[path]
		return !isInput && !placed.WasUsers
	}
	if !h.Dirs[path] {
		return false
	}

	entries, err := os.ReadDir(path)
	isUsers := func(e fs.DirEntry) bool { return !h.IsResult(filepath.Join(path, e.Name())) }
	return err == nil && !slices.ContainsFunc(entries, isUsers)
}

// OriginalOf returns the path of the user's version of a file, if a result of the sweep is in its place. That version
// may no longer exist. The argument and the history are as for [SweepHistory.IsResult].
func (h *SweepHistory) OriginalOf(path string) (backup string, isReplaced bool) {
	if h == nil || len(h.Originals[path].Results) == 0 {
		return "", false
	}

	o := h.Originals[path]
	digest := editDigest(path)
	isReplaced = slices.ContainsFunc(o.Results, func(result []byte) bool { return bytes.Equal(result, digest) })
	return filepath.Join(h.Out, filepath.FromSlash(o.Backup)), isReplaced
}

// AddOriginal records that the file named result is about to replace the input at path. If the input is the user's
// version, it will have the given name in the output directory.
func (h *SweepHistory) AddOriginal(path, result, backup string) {
	o := h.Originals[path]
	if _, isReplaced := h.OriginalOf(path); !isReplaced {
		o = Original{Backup: backup}
	}
	o.Results = append(o.Results, editDigest(result))
	h.Originals[path] = o
}

// Created reports whether the sweep has created an absolute path.
func (h *SweepHistory) Created(path string) bool {
	path = historyKey(path)
	_, isPlaced := h.Placed[path]
	return (isPlaced && h.Edits[path] == nil) || h.Dirs[path]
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
	return bytes.Equal(editDigest(path), h.Edits[path])
}

// IsAsLeft reports whether the sweep has written or removed an absolute path, and nothing has changed it since.
func (h *SweepHistory) IsAsLeft(path string) bool {
	path = historyKey(path)
	info, err := os.Lstat(path)
	if err != nil {
		return h.Removed[path]
	}
	placed, isPlaced := h.Placed[path]
	return isPlaced && !placed.Edited && placed.Describes(info)
}

func historyKey(path string) string {
	return filepath.Join(Real(filepath.Dir(path)), filepath.Base(path))
}

// editDigest returns the digest of a regular file, or nil if it cannot be read.
func editDigest(path string) []byte {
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
