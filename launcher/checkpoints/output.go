package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/worker"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/versions"
	"github.com/zorilla-grid/zorilla/staging/watch"
)

const (
	// DirName is the directory in the output that gets the checkpoints of those that are not done.
	DirName = "checkpoints"
	// siteName is a file beside a checkpoint there. It names the site that made it.
	siteName = ".zorilla-site"

	partSuffix = ".part" // of a directory that is being written
	oldSuffix  = ".old"  // or removed
)

func (k *Keeper) dirOf(rank uint32) string { return path.Join(DirName, k.Name(rank)) }

func (k *Keeper) remove(name string) error { return scratch.Remove(filepath.Join(k.Out.Name(), name)) }

// export writes a checkpoint into a directory, which appears whole. Links that may lead outside are not made.
func (k *Keeper) export(ctx context.Context, v *versions.Version, site string, rank uint32) error {
	dir := k.dirOf(rank)
	part := dir + partSuffix
	if err := cmp.Or(k.remove(part), k.Umask.MkdirAll(k.Out, part, 0o777)); err != nil {
		return err
	}
	root, err := k.Out.OpenRoot(part)
	if err != nil {
		return err
	}
	err = k.Umask.WriteFile(root, siteName, []byte(site))
	var skipped []string
	if err == nil {
		skipped, err = watch.WriteFiles(ctx, v, v.Files, root, k.Umask)
	}
	if len(skipped) > 0 {
		k.Warn(rank, fmt.Sprintf("links that lead out of its directory are not kept in %s, so a rerun will not find them: %s", DirName, words.Shortened(strconv.Quote(skipped[0]), 200)))
	}
	if root.Close(); err != nil {
		return errors.Join(err, k.remove(part))
	}
	return cmp.Or(k.retire(dir), k.Out.Rename(part, dir), k.remove(dir+oldSuffix))
}

// retire renames a checkpoint's directory before it is removed: a launcher that is killed must not leave half of it.
func (k *Keeper) retire(dir string) error {
	err := cmp.Or(k.remove(dir+oldSuffix), k.Out.Rename(dir, dir+oldSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// keepExported has the output directory follow the checkpoints at home, so that they outlive this process. It
// works a tenth of the time at most.
func (k *Keeper) keepExported(ctx context.Context) {
	for pause := lookEvery; watch.Sleep(ctx, pause); {
		began := time.Now()
		k.exportAll(ctx, true)
		pause = max(lookEvery, 9*time.Since(began))
	}
}

// exportAll writes the checkpoints that are new, and removes those of what is done. One call at a time. While the
// job runs it leaves half of the free space to results.
func (k *Keeper) exportAll(ctx context.Context, running bool) {
	type change struct {
		point   *point // nil: the unit is done
		version *versions.Version
	}
	changes := make(map[uint32]change)
	k.mu.Lock()
	best := k.best((*point).atHome)
	for rank, u := range k.units {
		if p := best(u); p != nil && p != k.exported[rank] {
			changes[rank] = change{p, k.Node.Held(p.name.Ticket).Clone()}
		}
	}
	for rank := range k.exported {
		if k.runners[rank].attempt == math.MaxUint32 {
			changes[rank].version.Release()
			changes[rank] = change{}
		}
	}
	k.mu.Unlock()
	for rank, c := range changes {
		var err error
		switch dir := k.dirOf(rank); {
		case c.point == nil:
			err = cmp.Or(k.retire(dir), k.remove(dir+oldSuffix), k.remove(dir+partSuffix))
		case k.hasRoom(versions.Stored(c.version.Files...), running):
			err = k.export(ctx, c.version, c.point.site, rank)
		default:
			err = staging.ErrFull
		}
		c.version.Release()
		k.mu.Lock()
		switch {
		case c.point == nil:
			delete(k.exported, rank)
		case err == nil:
			k.exported[rank] = c.point
		case !running:
			k.Warn(rank, fmt.Sprintf("%s cannot be written to %s: %v", describe(c.point), k.dirOf(rank), err))
		}
		k.mu.Unlock()
	}
	if len(changes) > 0 {
		k.Out.Remove(DirName) //nolint:errcheck // only when it is empty
	}
}

func (k *Keeper) hasRoom(size int64, running bool) bool {
	free, err := worker.DiskFree(k.Out.Name())
	if running {
		free /= 2
	}
	return err != nil || size <= free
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
		k.earlier[rank], k.exported[rank] = e, nil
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
				p.copies[home], k.tickets[p.name.Ticket], k.exported[rank] = k.self(), p, p
				k.add(rank, p)
			}
		})
	}
}
