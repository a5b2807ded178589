package binary

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// BackendName returns the file name of the program that serves a URL scheme.
func BackendName(scheme, platform string) string {
	if strings.HasPrefix(platform, "windows/") {
		scheme += ".exe"
	}
	return "zorilla-backend-" + scheme
}

// Backend returns the path of Zorilla's backend program (plugin) for a URL scheme, built for this machine.
// It builds the program unless the cache has it.
func (f *Finder) Backend(ctx context.Context, scheme string) (string, error) {
	const platform = runtime.GOOS + "/" + runtime.GOARCH
	name := BackendName(scheme, platform)
	path, err := f.cachePath(name)
	if err != nil {
		return "", err
	}

	lock, err := filelock.WaitPath(ctx, filepath.Join(filepath.Dir(path), ".lock-"+scheme), filelock.Exclusive)
	if err != nil {
		return "", fmt.Errorf("wait for another build of the backend: %w", err)
	}
	defer filelock.Release(lock)

	if runnable(path, platform) == nil {
		touch(path)
		return path, nil
	}

	err = store(path, func(w io.Writer) error {
		out := filepath.Join(filepath.Dir(path), "."+name)
		defer os.Remove(out)
		if err := f.BuildBackend(ctx, scheme, platform, out); err != nil {
			return hint.Errorf(fmt.Errorf("%s is not installed, and cannot be built: %w", name, err), "%s", backendHint(scheme))
		}
		data, err := os.ReadFile(out)
		if err == nil {
			_, err = w.Write(data)
		}
		return err
	})
	return path, err
}

// backendHint says how to install the backend program for a URL scheme.
func backendHint(scheme string) string {
	return fmt.Sprintf("in a clone of Zorilla's repository, run go install -tags %[1]s ./cmd/zorilla-backend-%[1]s, and put the program beside zorilla or on the PATH", scheme)
}

// DescribeBackend says, for a plan, how a run gets a backend program that is not installed.
func DescribeBackend(scheme string) string {
	return fmt.Sprintf("%s is not installed: build it from Zorilla's source, which takes minutes the first time and fails without that source; to install it, %s",
		BackendName(scheme, ""), backendHint(scheme))
}

// BuildBackend builds Zorilla's backend program (plugin) for a URL scheme, and writes it to the file out.
// The scheme is also the program's build tag.
func (f *Finder) BuildBackend(ctx context.Context, scheme, platform, out string) error {
	gocmd, err := f.goCommand()
	if err != nil {
		return err
	}
	dir, err := f.source(ctx, gocmd)
	if err != nil {
		return err
	}
	if f.opts.Log != nil {
		f.opts.Log("building " + BackendName(scheme, platform) + ", which takes a few minutes the first time")
	}

	// The gcflags turn off inlining and debugging information for the AWS client library, which then
	// compiles faster.
	args := append([]string{"build"}, f.CompilerFlags(platform)...)
	args = append(args, "-tags", scheme, "-ldflags=-s -w", "-gcflags=github.com/aws/...=-l -dwarf=false",
		"-o", out, "./cmd/"+BackendName(scheme, ""))
	_, err = run(ctx, dir, Env(platform), gocmd, args...)
	return err
}
