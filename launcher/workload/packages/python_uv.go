package packages

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
)

// installUV is the command that installs uv on a machine without pip.
const installUV = "curl -LsSf https://astral.sh/uv/install.sh | sh"

// A tool is the uv program on this machine, with its environment variables.
type tool struct {
	path string
	env  []string
}

// uvName returns the file name of uv on this machine.
func uvName() string {
	if runtime.GOOS == "windows" {
		return "uv.exe"
	}
	return "uv"
}

// uvAt returns the tool for the uv program at path.
func (c *Cache) uvAt(path string) *tool {
	return &tool{path, append(toolEnvironment(), "TMPDIR="+c.join(toolsName))} // uv leaves lock files in its TMPDIR
}

// installedUV returns the user's own uv if it is recent enough, or else the one in the cache. It returns nil if
// there is neither, with an error if it found a version that is too old.
func (c *Cache) installedUV(ctx context.Context) (*tool, error) {
	home, _ := os.UserHomeDir()
	name := uvName()
	candidates := []string{filepath.Join(home, ".local", "bin", name), filepath.Join(home, ".cargo", "bin", name), c.join(toolsName, name)}
	if found, err := exec.LookPath("uv"); err == nil {
		candidates = append([]string{found}, candidates...)
	}
	var old error
	for _, path := range candidates {
		if !isFile(path) {
			continue
		}
		if t := c.uvAt(path); t.supportsPylock(ctx) {
			return t, nil
		}
		old = hint.Errorf(fmt.Errorf("%s is too old", path), "run uv self update")
	}
	return nil, old
}

// uv is like installedUV, but downloads uv with pip if necessary.
func (c *Cache) uv(ctx context.Context, report func(string)) (*tool, error) {
	t, old := c.installedUV(ctx)
	if t != nil {
		return t, nil
	}
	if err := uvOffline().check("uv"); err != nil {
		return nil, err
	}
	t = c.uvAt(c.join(toolsName, uvName()))
	report("downloading uv with pip")
	err := c.uvByPip(ctx, t.path)
	if err != nil {
		err = errors.Join(errors.New("uv is needed to prepare packages, but no usable version is installed and pip cannot download one"), err, old)
		return nil, hint.Errorf(err, "install uv: %s", installUV)
	}
	return t, nil
}

// toolEnvironment returns this process's environment variables for uv. It omits those that name the active
// Python environment, because uv would install into it.
func toolEnvironment() []string {
	var env []string
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		switch name {
		case "VIRTUAL_ENV", "CONDA_PREFIX", "UV_PROJECT_ENVIRONMENT", "UV_PYTHON", "UV_LOCKED", "UV_FROZEN", "UV_PROJECT", "UV_WORKING_DIR":
		default:
			env = append(env, kv)
		}
	}
	return append(env, "NO_COLOR=1", "UV_PYTHON_DOWNLOADS=never", "UV_NO_PROGRESS=1")
}

// supportsPylock reports whether uv is recent enough to support standard lock files.
func (t *tool) supportsPylock(ctx context.Context) bool {
	out, err := t.run(ctx, "", "export", "--help")
	return err == nil && bytes.Contains(out, []byte("pylock.toml"))
}

// run runs uv in dir and returns its standard output. The error includes uv's own error message.
func (t *tool) run(ctx context.Context, dir string, args ...string) ([]byte, error) {
	out, _, err := t.runWithStderr(ctx, dir, args...)
	return out, err
}

// runWithStderr is like run, and also returns the standard error.
func (t *tool) runWithStderr(ctx context.Context, dir string, args ...string) (stdout, stderr []byte, err error) {
	cmd := newCommand(ctx, dir, t.path, args...)
	cmd.Env = t.env
	var out, errOutput bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOutput
	err = cmd.Run()
	if ctx.Err() != nil {
		return nil, nil, context.Cause(ctx)
	}
	if err != nil {
		err = fmt.Errorf("uv %s: %s", args[0], errorMessage(errOutput.String(), err))
	}
	return out.Bytes(), errOutput.Bytes(), err
}

// errorMessage returns a tool's error message from its output text, as one line and without the preceding
// warnings. It returns the text of err if the output is empty.
func errorMessage(text string, err error) string {
	if _, after, ok := strings.Cut(text, "error: "); ok {
		text = after
	}
	text = strings.Join(strings.Fields(text), " ")
	if text == "" {
		return err.Error()
	}
	const maxLength = 600
	if len(text) > maxLength {
		text = strings.ToValidUTF8(text[:maxLength], "") + "..."
	}
	return text
}

// uvByPip downloads uv's wheel with pip, and extracts the program to the path to.
func (c *Cache) uvByPip(ctx context.Context, to string) error {
	dir, err := os.MkdirTemp(c.join(toolsName), "new-")
	if err != nil {
		return err
	}
	defer removeDir(dir)
	var errs []error
	for _, python := range []string{"python3", "python"} {
		found, err := exec.LookPath(python)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		cmd := newCommand(ctx, dir, found, "-m", "pip", "download", "--quiet", "--no-deps", "--only-binary=:all:", "--dest", dir, "uv") // -m searches the current directory
		if out, err := cmd.CombinedOutput(); err != nil {
			errs = append(errs, fmt.Errorf("pip: %s", errorMessage(string(out), err)))
			continue
		}
		wheels, _ := filepath.Glob(filepath.Join(dir, "uv-*.whl"))
		if len(wheels) == 1 {
			return unpackUV(wheels[0], to)
		}
	}
	return errors.Join(errs...)
}

// unpackUV extracts the program from a wheel of uv to the path to.
func unpackUV(wheel, to string) error {
	z, err := zip.OpenReader(wheel)
	if err != nil {
		return err
	}
	defer z.Close()
	for _, f := range z.File {
		if name := path.Base(f.Name); !strings.HasSuffix(path.Dir(f.Name), ".data/scripts") || name != "uv" && name != "uv.exe" {
			continue
		}
		from, err := f.Open()
		if err != nil {
			return err
		}
		defer from.Close()
		temp := to + ".new"
		out, err := os.OpenFile(temp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
		if err != nil {
			return err
		}
		_, err = io.Copy(out, from)
		if err = errors.Join(err, out.Close()); err != nil {
			return err
		}
		return os.Rename(temp, to)
	}
	return fmt.Errorf("%s does not contain the uv program", filepath.Base(wheel))
}

// uvFor returns the path of a uv that runs on the platform.
func (w *preparation) uvFor() (string, error) {
	if here, err := parsePlatform(LocalPlatform()); err == nil && here == w.platform && isProgram(w.uv.path) {
		return w.uv.path, nil
	}
	on := w.platform
	if on.linux() {
		on = platform{"musllinux", 1, 2, on.machine} // this build is statically linked, and runs on any Linux
	}
	path := w.cache.join(toolsName, "uv-"+on.uv())
	if isFile(path) {
		return path, nil
	}
	list, err := w.tempList([]string{"uv"})
	if err != nil {
		return "", err
	}
	defer os.Remove(list)
	data, err := w.uv.run(w.ctx, w.dir, "pip", "compile", "--python-platform", on.uv(), "--only-binary", ":all:", "--format", "pylock.toml", list)
	if err != nil {
		return "", err
	}
	lock, err := readLock("uv", data)
	if err != nil {
		return "", err
	}
	for _, p := range lock.Packages {
		wheel, ok := best(p.Wheels, on, 12)
		if !ok {
			continue
		}
		if err := w.fetch([]artefact{wheel}); err != nil {
			return "", err
		}
		return path, unpackUV(w.cache.fileOf(wheel), path)
	}
	return "", fmt.Errorf("no build of uv exists for %v", w.platform)
}

// isProgram reports whether a file is a native executable rather than a wrapper script.
func isProgram(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 2)
	_, err = io.ReadFull(f, head)
	return err == nil && string(head) != "#!"
}
