// Command macos runs go test on Linux with the code that Zorilla has for macOS. It takes the arguments of go test:
//
//	go run ./backends/testbed/macos -short ./pilot/process
//
// A build tag cannot select that code, because the suffix _linux.go selects a file whatever the tags are. The command
// uses an overlay instead, which hides the files for Linux, adds those for macOS, and reverses the comparisons of
// runtime.GOOS. It changes no file of the module.
//
// The kernel and the tools are still those of Linux. So are the conditions of test scripts, such as [linux], and the
// names of platforms.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// equivalents replaces the names that only macOS has.
var equivalents = strings.NewReplacer(
	".Ctimespec", ".Ctim",
	"unix.RenamexNp(part, path, unix.RENAME_SWAP)", "unix.Renameat2(unix.AT_FDCWD, part, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE)",
	`unix.SysctlUint64("hw.memsize")`, `8<<30, unix.Access("/", 0)`,
	"unix.MNT_LOCAL", "0x20", // ST_VALID, which every file system has
)

// keepsLinux matches the files for which Linux has no equivalent: those that read the process table or set up a terminal.
var keepsLinux = regexp.MustCompile(`backends/local/proc_|terminal/ask_|terminaltest/`)

// edits apply to all files.
var edits = strings.NewReplacer(
	`runtime.GOOS == "linux"`, `runtime.GOOS == "none"`,
	`runtime.GOOS != "linux"`, `runtime.GOOS != "none"`,
	`runtime.GOOS == "darwin"`, `runtime.GOOS == "linux"`,
	`runtime.GOOS != "darwin"`, `runtime.GOOS != "linux"`,
	`cmp.Or(t.System, runtime.GOOS)`, `cmp.Or(t.System, map[string]string{"linux": "darwin"}[runtime.GOOS])`,
	// The pilots that tests build need the overlay too.
	`"GOFLAGS=-buildvcs=false"`, `"GOFLAGS=-buildvcs=false " + os.Getenv("GOFLAGS")`,
)

var buildConstraint = regexp.MustCompile(`(?m)^//go:build .*`)

func main() {
	if err := goTest(context.Background(), "", os.Stdout, os.Args[1:]...); err != nil {
		fmt.Fprintln(os.Stderr, "macos:", err)
		os.Exit(1)
	}
}

// goTest runs go test with the overlay in the directory dir.
func goTest(ctx context.Context, dir string, output io.Writer, args ...string) error {
	temp, err := os.MkdirTemp("", "zorilla-macos-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	overlay, err := writeOverlay(ctx, temp)
	if err != nil {
		return err
	}
	buildCache, err := goOutput(ctx, nil, "env", "GOCACHE")
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-vet=off"}, args...)...)
	cmd.Dir = dir
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.Env = append(os.Environ(), "GOFLAGS=-overlay="+overlay, "ZORILLA_TESTBED=", "ZORILLA_LONG=",
		"XDG_CACHE_HOME="+temp, // keeps these pilots out of the user's cache
		"GOCACHE="+buildCache)
	return cmd.Run()
}

// writeOverlay writes the changed files to dir, and returns the path of the file for the flag -overlay.
func writeOverlay(ctx context.Context, dir string) (string, error) {
	linux, linuxErr := sourceFiles(ctx, "linux")
	mac, macErr := sourceFiles(ctx, "darwin")
	if err := errors.Join(linuxErr, macErr); err != nil {
		return "", err
	}

	replace := make(map[string]string)
	for name := range linux {
		if !mac[name] {
			replace[name] = ""
		}
	}
	for name := range mac {
		original, err := os.ReadFile(name)
		if err != nil {
			return "", err
		}
		text := edits.Replace(string(original))
		if !linux[name] {
			text = equivalents.Replace(buildConstraint.ReplaceAllString(text, ""))
			name = filepath.Join(filepath.Dir(name), strings.Replace(filepath.Base(name), "_darwin", "_mac", 1))
		} else if text == string(original) {
			continue
		}

		changed := filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(changed, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[name] = changed
	}

	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "overlay.json")
	return file, os.WriteFile(file, data, 0o600)
}

// sourceFiles returns the paths of the module's Go files for a system, with its tests, except those of keepsLinux.
func sourceFiles(ctx context.Context, goos string) (map[string]bool, error) {
	var format string
	for _, field := range []string{"GoFiles", "TestGoFiles", "XTestGoFiles"} {
		format += "{{range ." + field + "}}{{$.Dir}}/{{.}}\n{{end}}"
	}
	list, err := goOutput(ctx, []string{"GOOS=" + goos, "CGO_ENABLED=0"}, "list", "-e", "-f", format, "github.com/zorilla-grid/zorilla/...")

	files := make(map[string]bool)
	for name := range strings.SplitSeq(list, "\n") {
		files[name] = true
	}
	maps.DeleteFunc(files, func(name string, _ bool) bool { return name == "" || keepsLinux.MatchString(name) })
	return files, err
}

// goOutput runs the go command with additional variables, and returns its trimmed output.
func goOutput(ctx context.Context, env []string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w: %s", args[0], err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
