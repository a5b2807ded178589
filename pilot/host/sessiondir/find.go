package sessiondir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// minScratch is the free space, in bytes, without which a directory is no scratch.
const minScratch = 32 << 20

// ScratchPlaces returns the directories that hosts usually have for scratch, in the order in which
// to try them. Home directories are left out: they have quotas and lie on other machines.
func ScratchPlaces(getenv func(string) string) []string {
	var list []string
	add := func(dir string) {
		if filepath.IsAbs(dir) && !isHome(dir, getenv("HOME")) {
			list = append(list, filepath.Clean(dir))
		}
	}
	add(getenv("TMPDIR"))
	add("/local")
	if user := getenv("USER"); user != "" && user != "." && user != ".." && !strings.ContainsAny(user, "/\x00") {
		add("/scratch/" + user)
	}
	for _, dir := range []string{"/var/tmp", "/tmp", "/dev/shm"} {
		add(dir)
	}
	return list
}

// isHome reports whether a directory is the home directory or lies in it.
func isHome(dir, home string) bool {
	home = filepath.Clean(home)
	if !filepath.IsAbs(home) || home == "/" {
		return false
	}
	return dir == home || strings.HasPrefix(dir, home+"/")
}

// FindBase makes the user's base directory in the first suitable place. The error tells why each
// place is not suitable.
func FindBase(ctx context.Context, places []string) (base string, err error) {
	var why []error
	for i, dir := range places {
		if contains(places[:i], dir) {
			continue
		}
		base, err := TryScratch(ctx, dir)
		if err == nil {
			return base, nil
		}
		why = append(why, err)
	}
	host, _ := os.Hostname()
	return "", fmt.Errorf("no directory on %s can be scratch; the site's key scratch names another one: %w", host, errors.Join(why...))
}

func contains(list []string, s string) bool {
	for _, v := range list {
		if v == s {
			return true
		}
	}
	return false
}

// TryScratch makes the user's base directory below dir and checks that it is safe, has room, and
// lets programs run. If not, it removes the directory again. Probe.sh has the same rules for hosts
// that the launcher logs in to.
func TryScratch(ctx context.Context, dir string) (base string, err error) {
	if info, err := os.Stat(dir); err != nil {
		return "", fmt.Errorf("%s: %w", dir, reasonOf(err))
	} else if !info.IsDir() {
		return "", fmt.Errorf("%s: not a directory", dir)
	}
	made, err := disk.OwnDir(dir)
	if errors.Is(err, os.ErrPermission) {
		return "", fmt.Errorf("%s: not writable", dir)
	}
	if err != nil {
		return "", err
	}
	if err := fits(ctx, made); err != nil {
		os.Remove(made) // only when it is empty
		return "", err
	}
	return made, nil
}

// fits checks that a directory has room and that programs can run there.
func fits(ctx context.Context, base string) error {
	free, err := disk.Free(base)
	switch {
	case err != nil:
		return fmt.Errorf("%s: free space not known: %w", base, err)
	case free < minScratch:
		return fmt.Errorf("%s: only %d KiB free", base, free>>10)
	}
	return tryProgram(ctx, base)
}

// tryProgram runs a program in a directory.
func tryProgram(ctx context.Context, base string) error {
	if runtime.GOOS == "windows" {
		return nil // it may run programs anywhere
	}
	f, err := os.CreateTemp(base, ".probe-")
	if err != nil {
		return fmt.Errorf("%s: cannot write: %w", base, reasonOf(err))
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString("#!/bin/sh\nexit 7\n")
	if err = errors.Join(err, f.Chmod(0o700), f.Close()); err != nil {
		return fmt.Errorf("%s: cannot write: %w", base, reasonOf(err))
	}
	for range 20 { // another process of ours may be forked while the file is open
		cmd := exec.CommandContext(ctx, f.Name())
		cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/bin:/bin"}
		if err = cmd.Run(); !errors.Is(err, syscall.ETXTBSY) {
			break
		}
		time.Sleep(5 * time.Millisecond) //nolint:forbidigo // no event reports that the fork has closed the file
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == 7 {
		return nil
	}
	return fmt.Errorf("%s: programs cannot run there (noexec)", base)
}

// reasonOf returns an error without its operation and path.
func reasonOf(err error) error {
	var e *os.PathError
	if errors.As(err, &e) {
		return e.Err
	}
	return err
}
