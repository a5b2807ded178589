package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/worker"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/versions"
	"github.com/zorilla-grid/zorilla/staging/watch"
)

const (
	// DirName is the directory in the output that gets the checkpoints of those that are not done.
	DirName = "checkpoints"
	// siteName is a file beside a checkpoint there. It names the site that made it, if that keeps its data.
	siteName = ".zorilla-site"
)

func (k *Keeper) dirOf(rank uint32) string { return path.Join(DirName, k.Name(rank)) }

func (k *Keeper) remove(name string) error { return scratch.Remove(filepath.Join(k.Out.Name(), name)) }

// export writes a checkpoint into a directory, which appears whole. Links that may lead outside are not made.
func (k *Keeper) export(ctx context.Context, p *point, dir string) error {
	v := k.Node.Held(p.name.Ticket)
	if free, err := worker.DiskFree(k.Out.Name()); err == nil && versions.Stored(v.Files...) > free {
		return staging.ErrFull
	}
	part := dir + ".part"
	if err := cmp.Or(k.Out.MkdirAll(DirName, 0o777), k.remove(part), k.Out.Mkdir(part, 0o777)); err != nil {
		return err
	}
	root, err := k.Out.OpenRoot(part)
	if err != nil {
		return err
	}
	if slices.Contains(k.KeepData, p.site) {
		err = root.WriteFile(siteName, []byte(p.site), 0o666)
	}
	for _, f := range v.Files {
		if err == nil && (f.Link == "" || filepath.IsLocal(f.Link) && !strings.Contains(f.Link, "..")) {
			err = f.Write(ctx, v, root, f.Path)
		}
	}
	if root.Close(); err != nil {
		return errors.Join(err, k.remove(part))
	}
	return cmp.Or(k.remove(dir), k.Out.Rename(part, dir))
}

// ResumeBelow returns [wire.Program.ResumeBelow] for a sweep whose output directory may have checkpoints of an
// earlier run. Index returns that of a task by its number, or -1.
func ResumeBelow(out *os.Root, index func(number int) int) (below uint32) {
	entries, _ := fs.ReadDir(out.FS(), DirName) // most have none
	for _, e := range entries {
		_, digits, _ := strings.Cut(e.Name(), "-")
		if number, err := strconv.Atoi(digits); err == nil {
			below = max(below, uint32(index(number)+1))
		}
	}
	return below
}

// An earlier is a checkpoint that an earlier run has left in the output directory.
type earlier struct {
	begun, read bool
	err         error
}

// wantEarlier has a task's checkpoint of an earlier run read, if there is one. It reports whether that goes on.
func (k *Keeper) wantEarlier(rank uint32) (wait bool, err error) {
	e := k.earlier[rank]
	if e == nil {
		if info, err := k.Out.Lstat(k.dirOf(rank)); err != nil || !info.IsDir() || !k.Again {
			return false, nil
		}
		e = new(earlier)
		k.earlier[rank] = e
	}
	return !e.read, e.err
}

// readEarlier takes those into the book that are wanted.
func (k *Keeper) readEarlier(ctx context.Context) {
	for rank, e := range k.earlier {
		if e.begun || k.reading == maxToHome {
			continue
		}
		e.begun = true
		k.reading++
		k.running.Go(func() {
			dir := filepath.Join(k.Out.Name(), k.dirOf(rank))
			site, _ := os.ReadFile(filepath.Join(dir, siteName))
			v, err := watch.ReadCheckpoint(ctx, watch.Config{Dir: dir, Globs: k.Globs, Store: k.Node.Store})
			defer k.change()()
			if e.read, k.reading = true, k.reading-1; err != nil {
				e.err = fmt.Errorf("%w; remove %s to begin anew", err, dir)
			} else if v != nil {
				p := &point{name: k.Node.Hold(v), order: orderOf(0, 1), step: watch.StepOf(ctx, v), site: string(site), heard: time.Now()}
				p.copies[home], k.tickets[p.name.Ticket] = k.self(), p
				k.add(rank, p)
			}
		})
	}
}
