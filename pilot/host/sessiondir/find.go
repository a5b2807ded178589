package sessiondir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// minScratch is the free space in bytes that a scratch directory must have.
const minScratch = 32 << 20

// ScratchPlaces returns the usual scratch directories of hosts, in order of preference. It omits home
// directories, because they have quotas and are stored on other machines.
func ScratchPlaces(getenv func(string) string) []string {
	var list []string
	add := func(dir string) {
		if filepath.IsAbs(dir) && !isHome(dir, getenv("HOME")) {
			list = append(list, filepath.Clean(dir))
		}
	}

	add(getenv("TMPDIR"))
	if temp := filepath.Clean(getenv("TMPDIR")); strings.ContainsFunc(filepath.Base(temp), isSpecial) {
		add(filepath.Dir(temp)) // PBS names the directory after the job, as in pbs.16[1].head; prefer its disk
	}
	add("/local")
	user := getenv("USER")
	isFileName := user != "." && user != ".." && !strings.ContainsAny(user, "/\x00")
	if user != "" && isFileName {
		add("/scratch/" + user)
	}
	for _, dir := range []string{"/var/tmp", "/tmp", "/dev/shm"} {
		add(dir)
	}
	return list
}

// LastingPlaces returns those [ScratchPlaces] whose files outlive a batch job and use no memory. The script cache.sh
// has the same list.
func LastingPlaces(getenv func(string) string) []string {
	list := ScratchPlaces(func(name string) string {
		if name == "TMPDIR" {
			return ""
		}
		return getenv(name)
	})
	return slices.DeleteFunc(list, func(dir string) bool { return dir == "/dev/shm" })
}

// isHome reports whether dir is the home directory or is inside it.
func isHome(dir, home string) bool {
	home = filepath.Clean(home)
	if !filepath.IsAbs(home) || home == "/" {
		return false
	}
	return dir == home || strings.HasPrefix(dir, home+"/")
}

// FindBase creates the user's base directory in the first suitable place. If there is none, the error
// gives the reason for each place.
func FindBase(ctx context.Context, places []string) (base string, err error) {
	var errs []error
	for i, dir := range places {
		if slices.Contains(places[:i], dir) {
			continue
		}
		base, err := TryScratch(ctx, dir)
		if err == nil {
			return base, nil
		}
		errs = append(errs, err)
	}
	host, _ := os.Hostname()
	return "", hint.Errorf(fmt.Errorf("no usable scratch directory on %s: %w", host, errors.Join(errs...)), "choose a directory with --set scratch=DIR")
}

// TryScratch creates the user's base directory in dir, and checks that it is safe, has a plain path and
// enough free space, and allows programs to run. If a check fails, it removes the directory again. The script
// probe.sh applies the same rules on hosts that the launcher logs in to.
func TryScratch(ctx context.Context, dir string) (base string, err error) {
	if info, err := os.Stat(dir); err != nil {
		return "", fmt.Errorf("%s: %w", dir, reasonOf(err))
	} else if !info.IsDir() {
		return "", fmt.Errorf("%s: not a directory", dir)
	}
	if err := CheckPlain(dir); err != nil {
		return "", err
	}

	made, err := disk.OwnDir(dir)
	if errors.Is(err, os.ErrPermission) {
		return "", fmt.Errorf("%s: not writable", dir)
	}
	if err != nil {
		return "", err
	}
	if err := checkScratch(ctx, made); err != nil {
		os.Remove(made) // succeeds only if the directory is empty
		return "", err
	}
	return made, nil
}

// CheckPlain returns an error if the path of dir has a special character, before or after links are resolved.
// Workers see that path in $PWD, $TMPDIR and $PATH, and programs build patterns and commands from those.
func CheckPlain(dir string) error {
	if runtime.GOOS == "windows" {
		return nil // the usual directories there have spaces
	}
	real, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	for _, path := range []string{dir, real} {
		if strings.ContainsFunc(path, isSpecial) {
			return fmt.Errorf("%q: the path has a character that is special in shell commands or patterns", path)
		}
	}
	return nil
}

// isSpecial reports whether shells, patterns or search paths give a character a meaning inside a word.
func isSpecial(r rune) bool {
	return r <= ' ' || r == 0x7f || strings.ContainsRune("!\"$&'()*:;<>?[\\]^`{|}", r)
}

// checkScratch checks that a directory has enough free space and that programs can run there.
func checkScratch(ctx context.Context, base string) error {
	free, err := disk.Free(base)
	switch {
	case err != nil:
		return fmt.Errorf("%s: cannot determine the free space: %w", base, err)
	case free < minScratch:
		return fmt.Errorf("%s: only %d KiB free", base, free>>10)
	}
	return tryProgram(ctx, base)
}

// tryProgram checks that a program in the directory base can be executed.
func tryProgram(ctx context.Context, base string) error {
	if runtime.GOOS == "windows" {
		return nil // Windows can run programs from any directory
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

	for range 20 { // a concurrent fork may still hold the file open for writing
		cmd := exec.CommandContext(ctx, f.Name())
		cmd.Dir = "/"
		cmd.Env = []string{"PATH=/usr/bin:/bin"}
		if err = cmd.Run(); !errors.Is(err, syscall.ETXTBSY) {
			break
		}
		time.Sleep(5 * time.Millisecond) //nolint:forbidigo // no event reports that the fork has closed the file
	}

	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == 7 {
		return nil
	}
	return fmt.Errorf("%s: the file system does not allow programs to run (noexec)", base)
}

// reasonOf returns an error without its operation and path.
func reasonOf(err error) error {
	var e *os.PathError
	if errors.As(err, &e) {
		return e.Err
	}
	return err
}
