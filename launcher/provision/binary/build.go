package binary

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/jobobject"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

const modulePath = "github.com/zorilla-grid/zorilla"

// built builds the pilot for a platform and stores it in the cache. A file lock serializes the builds of
// several processes, and later processes reuse the binary of the first.
func (f *Finder) built(ctx context.Context, platform string) (*Binary, error) {
	gocmd, err := f.goCommand()
	if err != nil {
		return nil, err
	}
	dir, err := f.source(ctx, gocmd)
	if err != nil {
		return nil, err
	}

	path, err := f.cachePath(platform)
	if err != nil {
		return nil, err
	}

	lock, err := filelock.WaitPath(ctx, filepath.Join(filepath.Dir(path), ".lock"), filelock.Exclusive)
	if err != nil {
		return nil, fmt.Errorf("wait for another build of the pilot: %w", err)
	}
	defer filelock.Release(lock)
	if b, err := accept(inspectFile(path, platform)); err == nil {
		return b, nil
	}

	tmp, err := os.MkdirTemp("", "zorilla-build-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(tmp)
	out := filepath.Join(tmp, LocalName)
	defer os.Remove(out)

	if err := f.build(ctx, gocmd, dir, platform, quickFlags(), out); err != nil {
		return nil, err
	}
	if _, err := accept(inspectFile(out, platform)); err != nil {
		return nil, err
	}

	err = store(path, func(w io.Writer) error {
		r, err := os.Open(out)
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(w, r)
		return err
	})
	if err != nil {
		return nil, err
	}
	return inspectFile(path, platform)
}

// BuildPilot builds the pilot for a platform, fully optimized, and writes it to the file out. Unlike
// [Finder.Find], it never uses an existing binary, and has no timeout of its own.
func (f *Finder) BuildPilot(ctx context.Context, platform, out string) error {
	gocmd, err := f.goCommand()
	if err != nil {
		return err
	}
	dir, err := f.source(ctx, gocmd)
	if err != nil {
		return err
	}
	return f.build(ctx, gocmd, dir, platform, append(f.CompilerFlags(platform), linkerFlags), out)
}

// build compiles the pilot from the module in dir, and reports its progress in bytes of source code.
func (f *Finder) build(ctx context.Context, gocmd, dir, platform string, flags []string, out string) error {
	if f.opts.Log != nil {
		f.opts.Log("building the pilot for " + platform)
	}
	if f.opts.Progress != nil {
		ctx = progress.WithReporter(ctx, f.opts.Progress)
	}
	step := progress.Start(ctx, "compiling the pilot for "+platform, 0)
	defer step.End()

	env := Env(platform)
	var sizes map[string]int64
	if f.opts.Progress != nil {
		sizes = uncompiled(ctx, gocmd, dir, env, flags)
	}
	if len(sizes) > 0 {
		flags = append([]string{"-v"}, flags...)
	}
	for _, size := range sizes {
		step.Add(0, size)
	}

	log := &compileLog{sizes: sizes, started: func(size int64) { step.Add(size, 0) }}
	cmd := goCmd(ctx, dir, env, gocmd, slices.Concat([]string{"build"}, flags, []string{"-o", out, pilotPackage})...)
	cmd.Stderr = log
	if err := jobobject.Run(cmd); err != nil {
		return goError(ctx, cmd, err, log.String())
	}
	return nil
}

// uncompiled returns the size in bytes of the source code of each package that the pilot imports, by import
// path. The size is 0 if Go's build cache has the package. After an error the map is empty, and the build
// reports the same error.
func uncompiled(ctx context.Context, gocmd, dir string, env, flags []string) map[string]int64 {
	args := slices.Concat([]string{"list", "-deps", "-json=ImportPath,Dir,GoFiles,Stale"}, flags, []string{pilotPackage})
	out, _ := run(ctx, dir, env, gocmd, args...)

	sizes := make(map[string]int64)
	for list := json.NewDecoder(bytes.NewReader(out)); ; {
		var pkg struct {
			ImportPath, Dir string
			GoFiles         []string
			Stale           bool
		}
		if list.Decode(&pkg) != nil {
			return sizes
		}

		sizes[pkg.ImportPath] = 0
		if !pkg.Stale {
			continue
		}
		for _, name := range pkg.GoFiles {
			if info, err := os.Stat(filepath.Join(pkg.Dir, name)); err == nil {
				sizes[pkg.ImportPath] += info.Size()
			}
		}
	}
}

// A compileLog receives the standard error of go build -v, which prints the import path of each package
// when it starts to compile it. The log stores all other lines.
type compileLog struct {
	sizes   map[string]int64 // see [uncompiled]
	started func(size int64) // called for each package in sizes
	partial string           // the last line, while it is incomplete
	other   strings.Builder
}

func (l *compileLog) Write(p []byte) (int, error) {
	text := l.partial + string(p)
	end := strings.LastIndexByte(text, '\n') + 1
	l.partial = text[end:]
	for line := range strings.Lines(text[:end]) {
		if size, ok := l.sizes[strings.TrimSpace(line)]; ok {
			l.started(size)
		} else {
			l.other.WriteString(line)
		}
	}
	return len(p), nil
}

// String returns the lines that did not name a package.
func (l *compileLog) String() string { return l.other.String() + l.partial }

// quickFlags returns the go build flags for a pilot that a run is waiting for. Most packages get the same
// compiler options as in the build of this program, so Go's build cache already has them.
//
// The packages that depend on net are compiled again in any case, because net uses cgo in this program and
// must not in the pilot. They and Zorilla's other packages are compiled without inlining and debugging
// information, which shortens the wait.
func quickFlags() []string {
	flags := []string{linkerFlags}
	for _, pattern := range []string{"net", "crypto/tls", "crypto/x509", "archive/tar", modulePath + "/..."} {
		flags = append(flags, "-gcflags="+pattern+"=-l -dwarf=false")
	}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-trimpath", Value: "true"}) {
		flags = append(flags, "-trimpath")
	}
	return flags
}

const linkerFlags = "-ldflags=-s -w -funcalign=16"

// Flags returns the go build flags for the pilot of a release. The pilot is uploaded to every site, so the
// flags make it small: no symbols, and less padding between functions.
func Flags() []string { return append(releaseFlags(), linkerFlags) }

// releaseFlags returns the flags with which a release is compiled. They save the time for debugging
// information, which the linker would discard.
func releaseFlags() []string { return []string{"-trimpath", "-gcflags=all=-dwarf=false"} }

// CompilerFlags returns the go build flags that apply to all packages of a program for a platform.
//
// Go's build cache has the packages of this program, but only for the same platform and flags. A build that can
// reuse them therefore gets no flags.
func (f *Finder) CompilerFlags(platform string) []string {
	if platform == runtime.GOOS+"/"+runtime.GOARCH && !f.opts.Reproducible {
		return nil
	}
	return releaseFlags()
}

// Env returns the variables with which the go command builds a program for a platform. They override the user's
// settings: -race or a C linker would make the program unusable, and it may run on an older machine than this one.
func Env(platform string) []string {
	goos, goarch, _ := strings.Cut(platform, "/")
	return []string{"CGO_ENABLED=0", "GOOS=" + goos, "GOARCH=" + goarch, "GOAMD64=v1", "GOARM64=v8.0",
		"GOFLAGS=-buildvcs=false", "GOWORK=off"}
}

// run runs a go command and returns its stdout. On failure, the error includes the end of its stderr.
func run(ctx context.Context, dir string, env []string, name string, args ...string) ([]byte, error) {
	cmd := goCmd(ctx, dir, env, name, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := jobobject.Run(cmd); err != nil {
		return nil, goError(ctx, cmd, err, stderr.String())
	}
	return stdout.Bytes(), nil
}

// goCmd prepares a go command that runs in dir, with env added to the environment.
func goCmd(ctx context.Context, dir string, env []string, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	if runtime.GOOS != "windows" {
		// On an interrupt, the go command stops its child processes and removes its temporary files.
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	}
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// goError returns the error for a go command that failed with err. It includes the end of stderr.
func goError(ctx context.Context, cmd *exec.Cmd, err error, stderr string) error {
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	output := strings.TrimSpace(stderr)
	if len(output) > 2000 {
		output = "..." + output[len(output)-2000:]
	}
	if output != "" {
		return fmt.Errorf("go %s: %w: %s", cmd.Args[1], err, strings.ReplaceAll(output, "\n", "\n    "))
	}
	return fmt.Errorf("go %s: %w", cmd.Args[1], err)
}

// goCommand returns the path of the go command.
func (f *Finder) goCommand() (string, error) {
	switch f.opts.Go {
	case "none":
		return "", errors.New("builds are turned off")
	case "": // search for it below
	default:
		return f.opts.Go, nil
	}

	if path, err := exec.LookPath("go"); err == nil {
		return filepath.Abs(path)
	}

	candidates := []string{"/usr/local/go/bin/go", "/usr/lib/go/bin/go"}
	if root := os.Getenv("GOROOT"); root != "" {
		candidates = append([]string{filepath.Join(root, "bin", "go")}, candidates...)
	}
	for _, c := range candidates {
		if info, err := os.Stat(c); err == nil && info.Mode().IsRegular() {
			return c, nil
		}
	}
	return "", errors.New("the go command is not installed")
}

// source returns the directory of this program's module. It never searches the current directory, which may be an
// untrusted project.
func (f *Finder) source(ctx context.Context, gocmd string) (string, error) {
	if f.opts.Dir != "" {
		if !isModule(f.opts.Dir) {
			return "", fmt.Errorf("%s does not contain the source code of %s", f.opts.Dir, modulePath)
		}
		return f.opts.Dir, nil
	}

	// Source that is found automatically is built only if no other user can have written it. First try the
	// path that this file had at compile time, unless -trimpath removed it. An installed program ignores that
	// path, because the clone may have another version by now.
	if _, file, _, ok := runtime.Caller(0); ok && filepath.IsAbs(file) && !hasEmbeddedPilots() {
		if dir := filepath.Join(filepath.Dir(file), "..", "..", ".."); isModule(dir) {
			if err := sites.CheckOwnership(file); err != nil {
				return "", fmt.Errorf("the source code is not trusted, because other users can change it: %w", err)
			}
			return dir, nil
		}
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	// The version that this program was built with is usually in the module cache.
	info, _ := debug.ReadBuildInfo()
	version := moduleVersion(info)
	if version == "" {
		return "", errors.New("the source code of Zorilla was not found")
	}

	out, err := run(ctx, os.TempDir(), nil, gocmd, "mod", "download", "-json", modulePath+"@"+version)
	if err != nil {
		return "", err
	}
	var m struct{ Dir string }
	if err := json.Unmarshal(out, &m); err != nil || !isModule(m.Dir) {
		return "", fmt.Errorf("go mod download did not provide the source code of %s %s", modulePath, version)
	}
	return m.Dir, nil
}

// isModule reports whether dir contains Zorilla's Go module, including the pilot's main package.
func isModule(dir string) bool {
	if dir == "" {
		return false
	}
	data, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil || !bytes.Contains(data, []byte("module "+modulePath+"\n")) {
		return false
	}
	info, err := os.Stat(filepath.Join(dir, "cmd", "zorilla-pilot"))
	return err == nil && info.IsDir()
}
