package python

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/staging/unpack"
)

// uvInstaller installs uv on a machine without pip.
var uvInstaller = usershell.Installer{
	Unix:          "curl -LsSf https://astral.sh/uv/install.sh | sh",
	WindowsScript: "https://astral.sh/uv/install.ps1",
}

// A uvTool is the uv program on this machine.
type uvTool struct {
	path  string
	tools tool.Runner
	env   []string // variables in addition to the user's
	reads []string // see [tool.Command]
}

// uvName returns the file name of uv on this machine.
func uvName() string {
	if runtime.GOOS == "windows" {
		return "uv.exe"
	}
	return "uv"
}

// installedUV returns the user's own uv if it is recent enough, or else the one in the cache. It returns nil if
// there is neither, with an error if it found a version that is too old.
func installedUV(ctx context.Context, c *cache.Cache, tools tool.Runner) (*uvTool, error) {
	home, _ := os.UserHomeDir()
	name := uvName()
	candidates := []string{filepath.Join(home, ".local", "bin", name), filepath.Join(home, ".cargo", "bin", name), c.Tool(name)}
	if found, err := exec.LookPath("uv"); err == nil {
		candidates = append([]string{found}, candidates...)
	}
	var old error
	for _, path := range candidates {
		if !localfs.IsFile(path) {
			continue
		}
		t := newUV(c, tools, path)
		if help, err := t.forUser().run(ctx, "", "export", "--help"); err == nil && bytes.Contains(help, []byte("pylock.toml")) {
			return t, nil
		}
		old = hint.Errorf(fmt.Errorf("%s is too old", path), "run uv self update")
	}
	return nil, old
}

// findUV is like installedUV, but downloads uv with pip if necessary.
func findUV(ctx context.Context, c *cache.Cache, tools tool.Runner, report func(string)) (*uvTool, error) {
	t, old := installedUV(ctx, c, tools)
	if t != nil {
		return t, nil
	}
	if err := uvOffline().Check("uv"); err != nil {
		return nil, err
	}
	t = newUV(c, tools, c.Tool(uvName()))
	report("downloading uv with pip")
	err := uvByPip(ctx, c, tools, t.path)
	if err != nil {
		err = errors.Join(errors.New("uv is needed to prepare packages, but no usable version is installed and pip cannot download one"), err, old)
		return nil, hint.Errorf(err, "install uv: %s", uvInstaller.Command(runtime.GOOS))
	}
	return t, nil
}

// newUV returns the uv program at path.
func newUV(c *cache.Cache, tools tool.Runner, path string) *uvTool {
	env := []string{"NO_COLOR=1", "UV_PYTHON_DOWNLOADS=never", "UV_NO_PROGRESS=1", "TMPDIR=" + c.Tool("")} // uv leaves lock files in its TMPDIR
	return &uvTool{path: path, tools: tools, env: env}
}

// with returns a copy of t that also sets the given variables.
func (t uvTool) with(env ...string) *uvTool {
	t.env = slices.Concat(t.env, env)
	return &t
}

// forUser returns a copy of t for commands that the project has no influence on; see [tool.Runner.ForUser].
func (t uvTool) forUser() *uvTool {
	t.tools = t.tools.ForUser()
	return &t
}

// buildTimeout is the timeout for uv, which may compile a large package.
const buildTimeout = 12 * time.Hour

// command returns the command that runs uv in dir. It omits the variables that name the active Python environment,
// because uv would install into it.
func (t *uvTool) command(dir string, args ...string) tool.Command {
	c := tool.Command{Program: t.path, Args: args, Dir: dir, Env: t.env, Reads: t.reads, Timeout: buildTimeout}
	c.Unset = strings.Fields("VIRTUAL_ENV CONDA_PREFIX UV_PROJECT_ENVIRONMENT UV_PYTHON UV_LOCKED UV_FROZEN UV_PROJECT UV_WORKING_DIR")
	for _, file := range userSettings() {
		if localfs.IsFile(file) {
			c.Settings = map[string]string{".config/uv/uv.toml": file}
		}
	}

	if t.tools.Confines() { // a script may need a Python that uv has installed in the home directory
		home, _ := os.UserHomeDir()
		data := cmp.Or(os.Getenv("XDG_DATA_HOME"), filepath.Join(home, ".local", "share"))
		pythons := cmp.Or(os.Getenv("UV_PYTHON_INSTALL_DIR"), filepath.Join(data, "uv", "python"))
		c.Reads = append(slices.Clip(c.Reads), pythons)
		c.Env = append(slices.Clip(c.Env), "UV_PYTHON_INSTALL_DIR="+pythons)
		c.Timeout = 0
	}
	return c
}

// run runs uv in dir and returns its standard output. The error includes uv's own error message.
func (t *uvTool) run(ctx context.Context, dir string, args ...string) ([]byte, error) {
	out, err := t.tools.Run(ctx, t.command(dir, args...))
	return out.Stdout, err
}

// storedLogin returns the Authorization header that "uv auth login" has stored for a URL, or "".
func (t *uvTool) storedLogin(ctx context.Context, u *url.URL) string {
	c := t.command("", "auth", "helper", "--protocol=bazel", "get")
	c.Stdin = fmt.Sprintf(`{"uri": %q}`, u)
	c.Timeout = time.Minute

	var answer struct {
		Headers struct{ Authorization []string }
	}
	if out, err := t.tools.ForUser().Run(ctx, c); err != nil || json.Unmarshal(out.Stdout, &answer) != nil {
		return ""
	}
	return cmp.Or(answer.Headers.Authorization...)
}

// uvByPip downloads uv's wheel with pip, and extracts the program to the path to.
func uvByPip(ctx context.Context, c *cache.Cache, tools tool.Runner, to string) error {
	dir, err := os.MkdirTemp(c.Tool(""), cache.TempPrefix)
	if err != nil {
		return err
	}
	defer localfs.RemoveDir(dir)
	var errs []error
	for _, python := range []string{"python3", "python"} {
		args := []string{"-m", "pip", "download", "--quiet", "--no-deps", "--only-binary=:all:", "--dest", dir, "uv"}
		if _, err := tools.ForUser().Run(ctx, tool.Command{Program: python, Args: args, Dir: dir}); err != nil { // -m searches the current directory
			errs = append(errs, err)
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
	z, err := unpack.OpenZip(wheel)
	if err != nil {
		return err
	}
	defer z.Close()
	for _, f := range z.File {
		if name := path.Base(f.Name); !strings.HasSuffix(path.Dir(f.Name), ".data/scripts") || (name != "uv" && name != "uv.exe") {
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
func (prep *Preparer) uvFor() (string, error) {
	if platform.Local() == prep.Host && isProgram(prep.uv.path) {
		return prep.uv.path, nil
	}
	on := prep.Host
	if on.IsLinux() {
		on = platform.Platform{Family: "musllinux", Major: 1, Minor: 2, Machine: on.Machine} // this build is statically linked, and runs on any Linux
	}

	path := prep.Cache.Tool("uv-" + uvPlatform(on))
	unlock, err := prep.Cache.Lock(prep.Ctx, path, func() { prep.Report("waiting for another run that downloads uv") })
	if err != nil {
		return "", err
	}
	defer unlock()
	if localfs.IsFile(path) {
		return path, nil
	}

	list, err := prep.tempList([]string{"uv"})
	if err != nil {
		return "", err
	}
	defer os.Remove(list)

	data, err := prep.uv.forUser().run(prep.Ctx, prep.Scratch, "pip", "compile", "--python-platform", uvPlatform(on), "--only-binary", ":all:", "--format", "pylock.toml", list)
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
		file, err := prep.Fetch(prep.access, wheel)
		if err != nil {
			return "", err
		}
		return path, unpackUV(file, path)
	}
	return "", fmt.Errorf("no build of uv exists for %v", prep.Host)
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

// addUV adds a uv for the host to the set.
func (prep *Preparer) addUV() {
	prep.Later(source.Size{}, func() error {
		path, err := prep.uvFor()
		prep.Add(path, "uv")
		return err
	})
}
