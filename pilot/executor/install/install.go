package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits on an installation.
const (
	// MaxTime is the timeout for one installation.
	MaxTime = 30 * time.Minute
	// MinFreeBytes is the disk space in bytes that an installation must leave free.
	MinFreeBytes = 256 << 20
)

// A LackingError reports that a host lacks a prerequisite that the launcher can send.
type LackingError struct {
	What string // the name of the missing prerequisite, from [Step.Lacks]
	Err  error
}

func (e *LackingError) Error() string { return fmt.Sprintf("this host has no %s: %v", e.What, e.Err) }
func (e *LackingError) Unwrap() error { return e.Err }

// A Run runs one command to completion. If the command fails, the error includes its error output.
type Run func(ctx context.Context, argv, env []string) error

// Install installs the packages by running recipe r on the downloaded artifacts (such as wheels) in the
// directory files. Afterwards [Place.Ready] reports true, and other processes can use the packages too. If
// a step with a prerequisite fails, the error is a [*LackingError].
func (p *Place) Install(ctx context.Context, r *Recipe, files string, run Run) error {
	if err := p.begin(); err != nil {
		return err
	}
	root, err := disk.OpenRoot(p.path) // the steps may change everything in it
	if err != nil {
		return fmt.Errorf("open the package directory: %w", err)
	}
	defer root.Close()

	for _, name := range []string{treeName, cacheName, tempName} {
		if err := root.Mkdir(name, 0o700); err != nil {
			return fmt.Errorf("create the package directory: %w", err)
		}
	}

	for _, s := range r.Steps {
		err := run(ctx, p.expand(s.Argv, files), p.expand(s.Env, files))
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && s.Lacks != "":
			return &LackingError{s.Lacks, err}
		case err != nil:
			return err
		}
	}

	more, err := p.activate(ctx, r, files, run)
	if err != nil {
		return err
	}
	if err := disk.RemoveBelow(root, tempName); err != nil {
		return err
	}
	return p.finish(root, r, files, more)
}

// finish makes a tree of packages read-only, marks it as complete, and downgrades the lock to a shared one. The
// argument root is the place's directory.
func (p *Place) finish(root *os.Root, r *Recipe, files string, more []string) error {
	now := &ready{Env: append(p.expand(r.Env, files), more...), Made: time.Now()}
	forbidden := fs.FileMode(0)
	if !r.Image {
		now.Packages = p.listPackages(root)
		now.Libraries = native.LibraryNames(p.Tree(), "/site-packages/", "/node_modules/")
		forbidden = 0o222
	}
	for from, to := range r.Links {
		if now.Links == nil {
			now.Links = make(map[string]string)
		}
		now.Links[from] = p.expand([]string{to}, files)[0]
	}
	var err error
	if now.Bytes, err = protect(root, forbidden); err != nil {
		return err
	}

	data, err := json.Marshal(now)
	if err != nil {
		return err
	}
	const draft = readyName + ".new"
	if err := disk.ReplaceFile(root, draft, data, 0o600); err != nil {
		return err
	}
	if err := root.Rename(draft, readyName); err != nil {
		return err
	}
	p.ready = now
	if err := filelock.Try(p.lock, filelock.Shared); !errors.Is(err, filelock.ErrLocked) {
		return err
	}
	return nil // another process took the lock while its mode changed; the tree is complete
}

// listPackages returns the packages in the tree.
func (p *Place) listPackages(root *os.Root) inventory.List {
	if p.store.Untrusted {
		return inventory.ReadWithin(root, treeName)
	}
	return inventory.Read(p.Tree())
}

// protect removes the forbidden permissions from the tree in a place's directory, and returns the total size of its
// files.
func protect(root *os.Root, forbidden fs.FileMode) (size int64, err error) {
	var dirs disk.DirCache
	defer dirs.Close()

	err = fs.WalkDir(disk.FS{Dir: root}, treeName, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.Type()&fs.ModeSymlink != 0 {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if d.Type().IsRegular() {
			size += info.Size()
		}
		mode := info.Mode().Perm()
		if mode&forbidden == 0 {
			return nil
		}

		parent, base := path.Split(name)
		dir, err := dirs.Open(root, strings.TrimSuffix(parent, "/"))
		if err != nil {
			return err
		}
		defer dir.Release()
		return disk.Chmod(dir, base, mode&^forbidden)
	})
	return size, err
}

// markUsed records the time of the last use, if possible.
func (p *Place) markUsed() {
	root, err := disk.OpenRoot(p.path)
	if err != nil {
		return
	}
	defer root.Close()
	now := time.Now()
	root.Chtimes(readyName, now, now) //nolint:errcheck // on failure the packages are only evicted sooner
}
