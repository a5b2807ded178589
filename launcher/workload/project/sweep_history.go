package project

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A SweepHistory records the changes that the runs of a sweep have made to the user's files. A later run uses it to
// distinguish results from the user's own edits. Its local paths have no links in their parent directories.
//
// A [PlacedList] has another purpose: it decides which files later runs send, and does not know which run wrote them.
type SweepHistory struct {
	Placed  map[string]SweepFile `json:"placed,omitempty"`  // the files that were put in place, by local path
	Moved   map[string]string    `json:"moved,omitempty"`   // the local path of each result, by the slash-separated name that it had in the output directory
	Dirs    map[string]bool      `json:"dirs,omitempty"`    // the directories that were created
	Removed map[string]bool      `json:"removed,omitempty"` // the paths that tasks have removed

	// Planned has the files that are about to be created. [ReadSweepHistory] moves those that exist to Placed.
	Planned map[string]SweepFile `json:"planned,omitempty"`

	// Edits holds the digests of the results that replaced a file of the user, by local path. It is empty unless tasks
	// have their own inputs.
	Edits map[string][]byte `json:"edits,omitempty"`

	Originals map[string]Original `json:"originals,omitempty"` // the inputs that tasks have written to, by local path

	Pending *Pending `json:"pending,omitempty"` // nil if the latest run has put all results in place

	Out      string `json:"-"` // the output directory, without links
	IsStored bool   `json:"-"` // the history was read from that directory
}

// A Pending has what is needed to put the remaining results of a sweep in place without the state directory.
type Pending struct {
	Since    time.Time       `json:"since"`              // the start of the oldest run that may have such results, on the clock of the file system
	Repeated map[string]bool `json:"repeated,omitempty"` // the directories of the tasks whose earlier files have yet to be taken back
	Held     map[string]bool `json:"held,omitempty"`     // the local paths of the user's files that conflict with results
}

// A SweepFile is a file that a run of a sweep has put in place.
type SweepFile struct {
	Done    string `json:"done,omitempty"` // directory of a task that wrote the file and will not run again; empty if none
	Size    int64  `json:"size"`
	ModTime int64  `json:"modified"`         // in nanoseconds since 1970
	Digest  []byte `json:"digest,omitempty"` // see [FileDigest]; a copy of the project has other times

	WasUsers bool `json:"was_users,omitempty"` // a file of the user had this path before the sweep wrote it
	Edited   bool `json:"edited,omitempty"`    // Size and ModTime describe the user's edit of a result that no longer counts
}

// An Original describes an input that the tasks of a sweep have written to.
type Original struct {
	Backup  string   `json:"backup,omitempty"`  // the slash-separated name of its last version from the user, in the output directory
	Results [][]byte `json:"results,omitempty"` // the digests of the results that have replaced that version; empty if none has differed from it
	Unknown bool     `json:"unknown,omitempty"` // an earlier release has not recorded the user's version, so there is no Backup
}

// Describes reports whether the file at a path, which has the given info, has not changed.
func (f SweepFile) Describes(path string, info fs.FileInfo) bool {
	if f.Size != info.Size() {
		return false
	}
	return f.ModTime == info.ModTime().UnixNano() || (f.Digest != nil && bytes.Equal(f.Digest, FileDigest(path)))
}

// AddEdit records that the file at a local path is a result that has replaced a file of the user.
func (h *SweepHistory) AddEdit(path string) { h.Edits[path] = FileDigest(path) }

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

// IsReplaced reports whether a result of the sweep is in the place of the user's version of a file. The argument and the
// history are as for [SweepHistory.IsResult].
func (h *SweepHistory) IsReplaced(path string) bool {
	if h == nil || len(h.Originals[path].Results) == 0 {
		return false
	}
	digest := FileDigest(path)
	return slices.ContainsFunc(h.Originals[path].Results, func(result []byte) bool { return bytes.Equal(result, digest) })
}

// BackupOf returns the path of the user's version of a replaced file, or "" if that version no longer exists.
func (h *SweepHistory) BackupOf(path string) string {
	backup := filepath.Join(h.Out, filepath.FromSlash(h.Originals[path].Backup))
	if info, err := os.Lstat(backup); err != nil || !info.Mode().IsRegular() {
		return ""
	}

	// The backup is sent to workers, so a history from somebody else must not make another file pass for it.
	passesLink := Real(backup) != backup
	isOtherSecret := IsSecret(backup) && !strings.HasPrefix(filepath.Base(backup), filepath.Base(path))
	if passesLink || isOtherSecret {
		return ""
	}
	return backup
}

// AddOriginal records that the file named result is about to replace the input at path. If the input is the user's
// version, it will have the given name in the output directory.
func (h *SweepHistory) AddOriginal(path, result, backup string) {
	o := h.Originals[path]
	if !h.IsReplaced(path) {
		o = Original{Backup: backup}
	}
	o.Results = append(o.Results, FileDigest(result))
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
	return bytes.Equal(FileDigest(path), h.Edits[path])
}

// IsAsLeft reports whether the sweep has written or removed an absolute path, and nothing has changed it since.
func (h *SweepHistory) IsAsLeft(path string) bool {
	path = historyKey(path)
	info, err := os.Lstat(path)
	if err != nil {
		return h.Removed[path]
	}
	placed, isPlaced := h.Placed[path]
	return isPlaced && !placed.Edited && placed.Describes(path, info)
}

func historyKey(path string) string {
	return filepath.Join(Real(filepath.Dir(path)), filepath.Base(path))
}

// FileDigest returns the digest of a regular file, or nil if it cannot be read.
func FileDigest(path string) []byte {
	f, err := disk.OpenRegular(path)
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
