// Package programs keeps a copy of the zorilla command for as long as one of its runs needs it. The hubs and pilots of
// a run speak only the protocol of their own build. After an upgrade, "zorilla attach" and "zorilla gc" therefore
// execute the copy.
//
// A [Store] has one directory for each build, named by [Build]:
//
//	BUILD/zorilla      the command, with the programs that it looks for beside itself
//	BUILD/run-RUN      an empty file for each run that needs the command
//
// All releases share the store, so this layout must never change.
package programs

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	lockName    = "lock"
	claimPrefix = "run-"
	lockTimeout = 10 * time.Second
)

// A Store is the path of a private directory with copies of the command. Several processes may use it at once.
type Store string

// fileName returns the name of a program's file on this system.
func fileName(program string) string {
	if runtime.GOOS == "windows" {
		return program + ".exe"
	}
	return program
}

// Command returns the path of the copy of a build, which may not exist.
func (s Store) Command(build string) string {
	return filepath.Join(string(s), build, fileName("zorilla"))
}

// lock excludes other processes from adding or removing claims. The caller releases the lock.
func (s Store) lock() (*os.File, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	path := filepath.Join(string(s), lockName)
	lock, err := filelock.WaitPath(ctx, path, filelock.Exclusive)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return lock, nil
}

// Find returns the path of the command that a run has kept. It returns "" if the run has kept none, or the file is not
// of that build, or is this program itself.
func (s Store) Find(build, run string) string {
	if _, err := hex.DecodeString(build); err != nil || build == "" {
		return ""
	}
	if _, err := os.Lstat(filepath.Join(string(s), build, claimPrefix+filepath.Base(run))); err != nil {
		return ""
	}

	path := s.Command(build)
	if !hasBuild(path, build) || isSelf(path) {
		return ""
	}
	return path
}

// isSelf reports whether path names the file of this program.
func isSelf(path string) bool {
	self, err := os.Executable()
	if err != nil {
		return false
	}
	ours, ourErr := os.Stat(self)
	theirs, theirErr := os.Stat(path)
	return ourErr == nil && theirErr == nil && os.SameFile(ours, theirs)
}

// Prune removes the copies that no run needs. On Windows a copy that is running remains until a later call.
func (s Store) Prune(isNeeded func(run string) bool) error {
	if _, err := os.Lstat(string(s)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	lock, err := s.lock()
	if err != nil {
		return err
	}
	defer filelock.Release(lock)

	builds, err := os.ReadDir(string(s))
	for _, build := range builds {
		if build.IsDir() {
			err = errors.Join(err, pruneBuild(filepath.Join(string(s), build.Name()), isNeeded))
		}
	}
	return err
}

func pruneBuild(dir string, isNeeded func(run string) bool) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	isClaimed := false
	for _, e := range entries {
		run, isClaim := strings.CutPrefix(e.Name(), claimPrefix)
		if isClaim && isNeeded(run) {
			isClaimed = true
		} else if isClaim {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	if isClaimed {
		return err
	}
	return disk.Remove(dir)
}
