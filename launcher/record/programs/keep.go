package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// copyDelay is how long the copying waits, so that it does not compete with the start of a run for the disk.
const copyDelay = 2 * time.Second

// copyStep is how many bytes are copied between two checks for [Copy.Cancel].
const copyStep = 4 << 20

// A Copy is the background work of [Store.Keep]. It is safe for concurrent use.
type Copy struct {
	hurry  func()
	cancel context.CancelFunc
	done   chan struct{}
}

// Keep keeps this program for a run, until [Store.Prune] finds that the run no longer needs it. It also keeps those of
// the named companions that are in this program's directory. It works in the background, and calls failed after an
// error.
//
// Where it can, Keep makes a hard link at once. A link would change with an installed file that is overwritten in
// place, so a real copy replaces it later.
func (s Store) Keep(run string, companions []string, failed func(error)) *Copy {
	ctx, cancel := context.WithCancel(context.Background())
	hurried := make(chan struct{})
	c := &Copy{hurry: sync.OnceFunc(func() { close(hurried) }), cancel: cancel, done: make(chan struct{})}

	go func() { // Copy.Wait waits for this goroutine
		defer close(c.done)
		if err := s.keep(ctx, run, companions, hurried); err != nil && ctx.Err() == nil {
			failed(err)
		}
	}()
	return c
}

// IsDone makes the copying start now, and reports whether it has ended.
func (c *Copy) IsDone() bool {
	c.hurry()
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// Wait makes the copying start now, and waits until it has ended.
func (c *Copy) Wait() {
	c.hurry()
	<-c.done
}

// Cancel ends the copying, and waits until it has stopped.
func (c *Copy) Cancel() {
	c.cancel()
	<-c.done
}

func (s Store) keep(ctx context.Context, run string, companions []string, hurried <-chan struct{}) error {
	build, err := Build()
	if err != nil {
		return err
	}
	command := s.Command(build)

	// Open all files now, because an upgrade may replace them during the delay.
	self, err := openSelf()
	if err != nil {
		return err
	}
	defer self.Close()
	if found, err := buildOf(self); err != nil || found != build {
		return errors.Join(errors.New("its file has been replaced"), err)
	}

	sources := map[string]*os.File{command: self}
	installed := installedPath()
	for _, name := range companions {
		if f, err := os.Open(filepath.Join(filepath.Dir(installed), fileName(name))); err == nil {
			defer f.Close()
			sources[filepath.Join(filepath.Dir(command), fileName(name))] = f
		}
	}

	if err := s.claim(build, run, installed); err != nil {
		return err
	}

	select {
	case <-time.After(copyDelay):
	case <-hurried:
	case <-ctx.Done():
		return nil
	}

	for path, from := range sources {
		if isCopy(path) {
			continue
		}
		// On Windows the rename fails if another launcher's copy is already running.
		if err := copyFile(ctx, from, path); err != nil && !isCopy(path) {
			return err
		}
	}
	return errors.Join(disk.Sync(filepath.Dir(command)), disk.Sync(string(s)))
}

// installedPath returns the path of this program without symbolic links, or "" if it is unknown.
func installedPath() string {
	path, _ := os.Executable()
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// claim records that a run needs a build. If the store lacks the command, claim tries to link the installed file.
func (s Store) claim(build, run, installed string) error {
	if err := os.MkdirAll(string(s), 0o700); err != nil {
		return err
	}
	lock, err := s.lock()
	if err != nil {
		return err
	}
	defer filelock.Release(lock)

	command := s.Command(build)
	dir := filepath.Dir(command)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, claimPrefix+run), nil, 0o600); err != nil {
		return err
	}
	if hasBuild(command, build) {
		return nil
	}

	// Windows could neither replace nor remove a link while the program runs.
	if err := removeIfExists(command); err != nil || runtime.GOOS == "windows" {
		return err
	}
	if os.Link(installed, command) == nil && !hasBuild(command, build) { // an upgrade has replaced the installed file
		return removeIfExists(command)
	}
	return nil
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// isCopy reports whether a file exists, and has no other name.
func isCopy(path string) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	_, names := disk.HardLinks(info)
	return names == 1
}

// copyFile replaces the file at path atomically. Calls for one path may be concurrent.
func copyFile(ctx context.Context, from *os.File, path string) error {
	info, err := from.Stat()
	if err != nil {
		return err
	}
	dir := filepath.Dir(path)
	if free, err := disk.Free(dir); err == nil && free < 2*info.Size() { // the run's record and results need the space more
		return fmt.Errorf("the disk of %s is almost full", dir)
	}

	part, err := os.CreateTemp(dir, ".part-")
	if err != nil {
		return err
	}
	defer os.Remove(part.Name())

	for left := info.Size(); left > 0 && err == nil; left -= copyStep {
		if err = ctx.Err(); err == nil {
			_, err = io.CopyN(part, from, min(left, copyStep))
		}
	}
	if err == nil {
		err = errors.Join(part.Chmod(0o700), disk.SyncFile(part))
	}
	if err := errors.Join(err, part.Close()); err != nil {
		return err
	}
	return os.Rename(part.Name(), path)
}
