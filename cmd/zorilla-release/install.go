package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// defaultInstallDir returns $GOBIN if that is set, and otherwise ~/.local/bin. It returns "" if the user has
// no home directory.
func defaultInstallDir() string {
	if dir := os.Getenv("GOBIN"); dir != "" {
		return dir
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, ".local", "bin")
}

// install builds the programs for this machine and copies them to dir.
func install(ctx context.Context, b *builder, dir string) error {
	// Check the directory first, because the build takes minutes.
	if err := checkWritable(dir); err != nil {
		return hint.Errorf(fmt.Errorf("cannot install in %s: %w", quoted.Path(dir), err), "choose another directory with --dir")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}

	programs, err := b.build(ctx, thisPlatform)
	if err != nil {
		return err
	}

	for _, path := range programs {
		installed := filepath.Join(dir, filepath.Base(path))
		if err := replaceProgram(installed, path); err != nil {
			return err
		}
		logf("installed %s", installed)
	}

	if !isOnPath(filepath.Join(dir, filepath.Base(programs[0]))) {
		advice := pathAdvice(usershell.Current(), runtime.GOOS, dir)
		logf("%s", hint.Add("warning: your shell will not find this zorilla in its PATH", advice))
	}
	return nil
}

// pathAdvice says how to put dir on the PATH, both in the current shell and permanently.
func pathAdvice(shell usershell.Shell, goos, dir string) string {
	permanently := "add that line to your shell's startup file"
	if goos == "windows" {
		permanently = `add the directory to Path under "Edit environment variables for your account" in the Start menu`
	}
	return "run " + shell.PrependPath(dir) + ", and " + permanently
}

// checkWritable creates dir if necessary, and returns an error unless a file can be created in it.
func checkWritable(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".zorilla-*")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// replaceProgram copies a program. A running process of the old program is not disturbed.
func replaceProgram(to, from string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(to), ".zorilla-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	if err := errors.Join(err, f.Chmod(0o755), f.Close()); err != nil {
		return err
	}

	// Windows can rename a running program, but cannot replace or remove it. A later installation removes it.
	old := to + ".old"
	if runtime.GOOS == "windows" {
		os.Remove(old)
	}
	err = os.Rename(f.Name(), to)
	if err != nil && runtime.GOOS == "windows" && os.Rename(to, old) == nil {
		return os.Rename(f.Name(), to)
	}
	return err
}

// isOnPath reports whether a search of the PATH for the program's name finds that very file.
func isOnPath(program string) bool {
	found, err := exec.LookPath(filepath.Base(program))
	if err != nil {
		return false
	}
	a, errA := os.Stat(found)
	b, errB := os.Stat(program)
	return errA == nil && errB == nil && os.SameFile(a, b)
}
