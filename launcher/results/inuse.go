package results

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// An inUseError lists the files that were not removed, because another program has them open.
type inUseError struct {
	error
	names []string
}

func (e *inUseError) Unwrap() error { return e.error }

// removeEach calls remove with each name. It continues after a file that another program has open, and retries such
// files briefly. If some remain, the error is an [*inUseError].
func removeEach(names []string, remove func(name string) error) error {
	return disk.RetryInUse(func() error {
		var inUse inUseError
		for _, name := range names {
			if err := remove(name); disk.IsInUse(err) {
				inUse = inUseError{err, append(inUse.names, name)}
			} else if err != nil {
				return err
			}
		}

		names = inUse.names
		if len(names) == 0 {
			return nil
		}
		return &inUse
	})
}

// A removeFunc removes a slash-separated path, as [disk.RemoveBelow] does.
type removeFunc func(root *os.Root, name string) error

// removeEntries is like [removeEach] for the entries of a directory.
func removeEntries(root *os.Root, dir string, remove removeFunc) error {
	entries, err := fs.ReadDir(root.FS(), dir)
	if err != nil {
		return err
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return removeEach(names, func(name string) error { return remove(root, path.Join(dir, name)) })
}

// skipInUse turns an [*inUseError] about outdated files in a subdirectory of the output directory into a warning. Results
// with the same names then become substitutes. With --out . it returns the error, because the outdated files would be
// put in place.
func (o *Outputs) skipInUse(dir string, err error) error {
	inUse, ok := errors.AsType[*inUseError](err)
	if !ok || o.cfg.InPlace {
		return err
	}

	const maxNames = 20
	var shown []string
	for _, name := range inUse.names[:min(maxNames, len(inUse.names))] {
		shown = append(shown, format.Shown(format.Shortened(path.Join(dir, name), 200)))
	}
	text := "these files are outdated, and cannot be removed while another program has them open: " + shortlist.Join(shown, len(inUse.names))
	o.cfg.Events.Emit(record.Warned{Text: hint.Add(text, "close that program, and remove the files")})
	return nil
}

// ErrPartlyPlaced means that [Outputs.PlaceTask] has moved only some files. The call must not be repeated, because the
// remaining files would replace them.
var ErrPartlyPlaced = errors.New("only some files of a task are in place")

// PlaceTask is like [Dir.Place]. If another program has a file in the task's older directory open, Windows cannot move
// that directory. PlaceTask then replaces its entries one by one.
func (o *Outputs) PlaceTask(d *Dir, index int, from string) error {
	err := d.Place(index, from)
	if _, occupied := errors.AsType[*occupiedError](err); !occupied || !disk.IsInUse(err) {
		return err
	}
	return o.replaceEntries(tasks.Name(d.sweep.Number(index)), from, disk.RemoveBelow)
}

// replaceEntries empties a subdirectory of the output directory, and moves the entries of from into it. If from does
// not exist, it has no entries.
func (o *Outputs) replaceEntries(dir, from string, remove removeFunc) error {
	entries, err := os.ReadDir(from)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := o.skipInUse(dir, removeEntries(o.cfg.Out.Root, dir, remove)); err != nil {
		return err
	}
	to, err := o.cfg.Out.Root.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer to.Close()

	for _, e := range entries {
		name := e.Name()
		as := staging.FreeName(to, e.Name())
		move := func() error { return os.Rename(filepath.Join(from, name), filepath.Join(o.cfg.Out.Path, dir, as)) }
		if err := disk.RetryInUse(move); err != nil {
			return fmt.Errorf("%w: %s", ErrPartlyPlaced, DiskReason(err)) // do not wrap err, because callers retry it
		}
		if as != name {
			o.Substitutes.WarnIn(dir, []tree.Substitute{{Reason: tree.NameTaken, Path: name, Name: as}})
		}
	}
	return nil
}
