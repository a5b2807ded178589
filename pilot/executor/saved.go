package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/staging"
)

// resume writes the files that an earlier attempt at this site saved over the job's
// files. It leaves out links that lead out of the worker's directory.
func (t *attempt) resume() error {
	p := t.start.Program
	set := staging.Name{Root: t.start.From.Root, Times: t.start.From.Times}
	fetch := t.x.files.expect(t.ctx, core.Fetch{Job: t.start.Key.Job, Root: set.Root, Times: set.Times, From: p.Holders})
	fetched := make(chan error, 1)
	go func() { fetched <- fetch() }() // the file sets wait for it
	select {
	case err := <-fetched:
		if err != nil {
			return fmt.Errorf("what the earlier start had changed: %w", err)
		}
	case <-t.starting.Done():
		return context.Cause(t.starting)
	}
	root := t.sandbox.Root()
	if err := staging.Materialize(t.starting, set, t.x.files.store, root); err != nil {
		return err
	}
	if err := removeListed(root); err != nil {
		return err
	}
	var dropped []string
	for f, err := range t.x.files.store.Files(t.starting, set) {
		if err != nil {
			return err
		}
		if f.Mode&wire.ModeLink == 0 || !staging.LinkEscapes(root, f.Path) {
			continue
		}
		if err := root.Remove(f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		dropped = append(dropped, f.Path)
	}
	if len(dropped) > 0 {
		t.warnings = append(t.warnings, wire.Reason("saved links that lead out of its directory were not restored: "+strings.Join(dropped, ", ")))
	}
	return nil
}

// removeListed removes what an earlier attempt had removed.
func removeListed(root *os.Root) error {
	list, err := root.ReadFile(staging.RemovedName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(list), "\x00"), "\x00") {
		err = errors.Join(err, removeBelow(root, name))
	}
	return errors.Join(err, root.Remove(staging.RemovedName))
}

// removeBelow removes a path without leaving the root on the way.
func removeBelow(root *os.Root, name string) error {
	dir, err := root.Open(path.Dir(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return scratch.RemoveIn(dir, path.Base(name))
}

// noteRemoved lists, for the next attempt, the files that this one has removed.
func noteRemoved(root *os.Root, before *staging.Snapshot) error {
	gone := before.Gone(root)
	if len(gone) == 0 {
		return nil
	}
	return root.WriteFile(staging.RemovedName, []byte(strings.Join(gone, "\x00")+"\x00"), 0o600)
}
