package pixi

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// Timeouts for the pixi program.
const (
	queryTimeout  = time.Minute
	updateTimeout = time.Hour
)

// MinVersion is the oldest version of pixi that workers can use. Older versions ignore PIXI_NO_INSTALL.
const MinVersion = "0.67.2"

// installer installs pixi on this machine.
var installer = usershell.Installer{
	Unix:          "curl -fsSL https://pixi.sh/install.sh | sh",
	WindowsScript: "https://pixi.sh/install.ps1",
}

// A Tool is the pixi program on this machine.
type Tool struct {
	Path    string
	Version string // such as "0.69.0"; empty if the program does not report one

	tools tool.Runner
}

var versionLine = lazyregexp.New(`^pixi (\d+\.\d+\.\d+)`)

// FindTool returns the user's pixi, or nil if there is none. It searches the PATH and pixi's default location. The
// result confines nothing, so it must not get the workspace of an untrusted project.
func FindTool(ctx context.Context, tools tool.Runner, getenv func(string) string) *Tool {
	home := cmp.Or(getenv("PIXI_HOME"), filepath.Join(getenv("HOME"), ".pixi"))
	for _, name := range []string{getenv("PIXI_EXE"), "pixi", filepath.Join(home, "bin", "pixi")} {
		path, err := exec.LookPath(name)
		if err != nil || !filepath.IsAbs(path) {
			continue
		}
		t := &Tool{Path: path, tools: tools.ForUser()}
		out, _ := t.run(ctx, queryTimeout, "--version") // later commands report a program that does not work
		if m := versionLine.FindSubmatch(out); m != nil {
			t.Version = string(m[1])
		}
		return t
	}
	return nil
}

// Recent reports whether there is a tool, and its version is at least [MinVersion].
func (t *Tool) Recent() bool {
	return t != nil && slices.Compare(numbers(t.Version), numbers(MinVersion)) >= 0
}

// numbers returns the three parts of a version. They are zero if the version is malformed.
func numbers(version string) []int {
	var major, minor, patch int
	fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch) //nolint:errcheck // see above
	return []int{major, minor, patch}
}

// Update does what "pixi run" with the flags of c does before it starts a program: it updates the lock file,
// and installs the environment. The manifest and environment of c must be set.
func (t *Tool) Update(ctx context.Context, c Call) error {
	// Unlike "pixi lock", this subcommand does not convert a valid lock file to the newest format.
	args := []string{"shell-hook", "--shell=bash", "--manifest-path", c.Manifest, "--environment", c.Environment}
	if c.NoInstall {
		args = append(args, "--no-install")
	}
	if c.Locked {
		args = append(args, "--locked")
	} else if c.Frozen {
		args = append(args, "--frozen")
	}
	_, err := t.run(ctx, updateTimeout, args...)
	return err
}

// CheckLock returns an error if the lock file of a manifest is out of date. It changes nothing. The lock
// file must have packages for the environment and the platform.
func (t *Tool) CheckLock(ctx context.Context, manifest, environment, platform string) error {
	_, err := t.run(ctx, queryTimeout, "list", "--locked", "--no-install", "--manifest-path", manifest, "--environment", environment, "--platform", platform)
	return err
}

// run runs pixi and returns its standard output. The error includes pixi's message.
func (t *Tool) run(ctx context.Context, timeout time.Duration, args ...string) ([]byte, error) {
	out, err := t.tools.Run(ctx, tool.Command{Program: t.Path, Args: args, Env: []string{"PIXI_COLOR=never", "PIXI_NO_PROGRESS=true"}, Timeout: timeout})
	return out.Stdout, err
}
