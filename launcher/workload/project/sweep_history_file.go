package project

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// historyPath is the file in the output directory of a sweep that stores its [SweepHistory].
const historyPath = recordsDir + "/in-place.json"

// maxHistorySize limits the bytes in that file. It is enough for some million results.
const maxHistorySize = 2 << 30

// A storedHistory is the content of the file. Its local paths are relative to the output directory and slash-separated,
// so that they remain valid when the project is moved or copied.
type storedHistory struct {
	V int `json:"v"`
	SweepHistory
}

// ReadSweepHistory returns the history of the sweep with the given output directory. It is empty if the sweep has none.
//
// Somebody else may have written the history. Its names in the output directory stay inside that directory, but its
// local paths may lead anywhere.
func ReadSweepHistory(out string) (*SweepHistory, error) {
	out = Resolved(out)
	data, err := readHistoryFile(out)
	if errors.Is(err, fs.ErrNotExist) {
		data, err = migrate.InPlace(out)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return (&SweepHistory{Out: out}).withPaths(nil), nil
	}
	if err != nil {
		return nil, err
	}

	file := filepath.Join(out, historyPath)
	saved, err := format.UnmarshalJSON[storedHistory](data, false)
	if saved.V > stored.History {
		return nil, hint.Errorf(fmt.Errorf("a later version of zorilla wrote %s, in format %d", file, saved.V), "upgrade zorilla")
	}
	if err == nil {
		err = saved.check()
	}
	if err != nil {
		return nil, hint.Errorf(fmt.Errorf("%s is damaged: %w", file, err), HistoryAdvice)
	}

	h := saved.withPaths(func(at string) string {
		at = filepath.FromSlash(at)
		if isOnDrive := len(filepath.VolumeName(at)) == len("C:"); isOnDrive {
			return filepath.Clean(at)
		}
		return filepath.Join(out, at)
	})
	h.Out = out
	h.IsStored = true
	h.adoptPlanned()
	return h, nil
}

// HistoryAdvice is the hint for a history that is missing or damaged.
const HistoryAdvice = "restore the file from a backup, or restore the original inputs and start the sweep again with zorilla run"

func readHistoryFile(out string) ([]byte, error) {
	root, err := os.OpenRoot(out)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := disk.FS{Dir: root}.OpenRegular(historyPath)
	if err != nil {
		return nil, fmt.Errorf("in %s: %w", out, err)
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxHistorySize))
}

// check returns an error if the history has no version, or has a name that leads out of its place.
func (s *storedHistory) check() error {
	if s.V != stored.History {
		return errors.New("it has no version")
	}

	isBelow := func(name, prefix string) bool {
		isPlain := path.Clean(name) == name && filepath.Clean(name) == filepath.FromSlash(name) // Windows also splits at \
		return isPlain && strings.HasPrefix(name, prefix) && strings.Contains(name, "/")
	}
	for name := range s.Moved {
		if !isBelow(name, "task-") {
			return fmt.Errorf("invalid name of a result: %.200q", name)
		}
	}
	for _, o := range s.Originals {
		if o.Backup != "" && !isBelow(o.Backup, "replaced") {
			return fmt.Errorf("invalid name of a backup: %.200q", o.Backup)
		}
	}
	return nil
}

// withPaths returns a copy of h in which f has replaced each local path. Its maps are not nil.
func (h *SweepHistory) withPaths(f func(string) string) *SweepHistory {
	c := *h
	c.Placed = mapKeys(h.Placed, f)
	c.Planned = mapKeys(h.Planned, f)
	c.Edits = mapKeys(h.Edits, f)
	c.Dirs = mapKeys(h.Dirs, f)
	c.Removed = mapKeys(h.Removed, f)
	c.Originals = mapKeys(h.Originals, f)

	c.Moved = make(map[string]string, len(h.Moved))
	for name, path := range h.Moved {
		c.Moved[name] = f(path)
	}
	if h.Pending != nil {
		c.Pending = new(*h.Pending)
		c.Pending.Held = mapKeys(h.Pending.Held, f)
	}
	return &c
}

// mapKeys returns a copy of m with f applied to each key.
func mapKeys[V any](m map[string]V, f func(string) string) map[string]V {
	mapped := make(map[string]V, len(m))
	for key, v := range m {
		mapped[f(key)] = v
	}
	return mapped
}

// adoptPlanned moves the files that a killed launcher has created from h.Planned to h.Placed.
func (h *SweepHistory) adoptPlanned() {
	for path, planned := range h.Planned {
		if info, err := os.Lstat(path); err == nil && planned.Describes(path, info) {
			h.Placed[path] = planned
		}
	}
	clear(h.Planned)
}

// Save writes the history to its output directory durably.
func (h *SweepHistory) Save(umask disk.Umask) error {
	relative := h.withPaths(func(path string) string {
		if rel, err := filepath.Rel(h.Out, path); err == nil {
			path = rel
		}
		return filepath.ToSlash(path) // it stays absolute on another drive of Windows
	})
	data, err := format.MarshalJSON(storedHistory{stored.History, *relative})
	if err != nil {
		return err
	}

	file := filepath.Join(h.Out, historyPath)
	if err := umask.MkdirAll(disk.Paths{}, filepath.Dir(file), 0o777); err != nil {
		return err
	}
	os.Remove(file + ".part") // it may be a link
	if err := disk.WriteFile(file, data, umask.Limit(0o666)); err != nil {
		return err
	}
	os.Remove(filepath.Join(h.Out, migrate.InPlaceFile))
	return nil
}
