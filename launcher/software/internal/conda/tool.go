package conda

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
)

// ErrNoTool reports that this machine has no program that can resolve conda packages.
var ErrNoTool = errors.New("conda packages need micromamba, mamba, conda or pixi on this machine, but none is installed")

// toolNames lists the supported tools, in the order of preference.
var toolNames = []string{"micromamba", "mamba", "conda", "pixi"}

// A solver is the user's micromamba, mamba, conda or pixi.
type solver struct {
	name   string // one of toolNames
	path   string
	runner tool.Runner
}

// findTool returns the tool that the user's shell has initialized, or else one on the PATH, or else one in a
// directory that installers use by default. The PATH is not enough, because conda is often a shell function.
func findTool() (solver, error) {
	candidates := append([]string{os.Getenv("MAMBA_EXE"), os.Getenv("CONDA_EXE")}, toolNames...)
	candidates = append(candidates, os.Getenv("PIXI_EXE"))

	home, _ := os.UserHomeDir()
	dirs := []string{filepath.Join(home, ".local"), home, os.Getenv("MAMBA_ROOT_PREFIX"), pixiHome()}
	for _, name := range []string{"micromamba", "miniforge3", "mambaforge", "miniconda3", "anaconda3", "opt/miniconda3", "opt/anaconda3"} {
		dirs = append(dirs, filepath.Join(home, name))
	}
	dirs = append(dirs, "/opt/conda", "/opt/miniconda3", "/opt/anaconda3", "/opt/homebrew/Caskroom/miniforge/base")
	for _, variable := range []string{"LOCALAPPDATA", "ProgramData"} { // on Windows
		for _, name := range []string{"micromamba", "miniforge3", "miniconda3", "anaconda3"} {
			dirs = append(dirs, filepath.Join(os.Getenv(variable), name))
		}
	}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if filepath.Base(dir) == "condabin" {
			dirs = append(dirs, filepath.Dir(dir))
		}
	}

	for _, dir := range dirs {
		for _, name := range toolNames {
			for _, bin := range command.CondaProgramDirs(runtime.GOOS, dir) {
				candidates = append(candidates, filepath.Join(bin, name))
			}
		}
	}

	for _, candidate := range candidates {
		path, err := exec.LookPath(candidate)
		isBatchFile := filepath.Ext(path) == ".bat" // cmd.exe would take the > of numpy>=2 for a redirection
		if err != nil || !filepath.IsAbs(path) || isBatchFile {
			continue
		}
		for _, name := range toolNames {
			if strings.Contains(filepath.Base(path), name) {
				return solver{name: name, path: path}, nil
			}
		}
	}
	return solver{}, hint.Errorf(ErrNoTool, "install micromamba: %s", micromambaInstaller.Command(runtime.GOOS))
}

// micromambaInstaller installs micromamba on this machine.
var micromambaInstaller = usershell.Installer{
	Unix:          `"${SHELL}" <(curl -L micro.mamba.pm/install.sh)`,
	WindowsScript: "https://micro.mamba.pm/install.ps1",
}

// HasTool reports whether this machine has a program that can resolve conda packages.
func HasTool() bool {
	_, err := findTool()
	return err == nil
}

// A toolError is the failure of a tool, with its explanation.
type toolError struct {
	cause    error
	text     string
	glibc    bool // the explanation mentions the version of glibc
	notFound bool // conda found no package for a search
}

func (e *toolError) Error() string { return e.text }
func (e *toolError) Unwrap() error { return e.cause }

// IsUnsolvable reports whether an error of [Resolver.Resolve] is the tool's refusal of the request.
func IsUnsolvable(err error) bool {
	_, ok := errors.AsType[*toolError](err)
	return ok
}

// run runs the tool in dir with additional variables, and decodes its output into result unless that is nil.
// If the tool fails, the error is a [*toolError].
func (s solver) run(ctx context.Context, dir string, env []string, result any, args ...string) error {
	out, err := s.runner.Run(ctx, tool.Command{
		Program:   s.path,
		Args:      args,
		Dir:       dir,
		Env:       append([]string{"NO_COLOR=1", "TMPDIR=" + dir}, env...),
		KillGroup: true,
		Writes:    []string{dir},
		Settings:  sandboxSettings(),
	})

	if failure, ok := errors.AsType[*tool.Error](err); ok {
		var report struct {
			Exception string `json:"exception_name"`
		}
		_ = json.Unmarshal(out.Stdout, &report) // only conda prints such a report
		return &toolError{
			cause:    failure,
			notFound: strings.HasPrefix(report.Exception, "PackagesNotFound"),
			text:     cmp.Or(explanation(out.Stdout, string(out.Stderr)), failure.Exit.Error()),
			glibc:    bytes.Contains(slices.Concat(out.Stdout, out.Stderr), []byte("__glibc")),
		}
	}
	if err != nil || result == nil {
		return err
	}

	if err := json.Unmarshal(out.Stdout, result); err != nil {
		return fmt.Errorf("read the output of %s %s: %w", s.name, args[0], err)
	}
	return nil
}

// sandboxSettings returns the user's configuration files, by the paths at which a confined tool finds them.
func sandboxSettings() map[string]string {
	settings := make(map[string]string)
	for i, file := range slices.DeleteFunc(configFiles(), func(file string) bool { return !localfs.IsFile(file) }) {
		if filepath.Ext(file) == ".toml" {
			settings[".pixi/config.toml"] = file
		} else {
			settings[fmt.Sprintf(".conda/condarc.d/%03d.yml", i)] = file
		}
	}
	return settings
}

var preamble = lazyregexp.New(`(?s)^.*(Could not solve for environment specs\s+The following packages? (could not be installed|are incompatible)|Cannot solve the request because of:)`)

// explanation returns a tool's reason for a failure as one short line without credentials.
func explanation(stdout []byte, stderr string) string {
	var report struct {
		Message  string                            // from conda
		Problems []string                          `json:"solver_problems"`
		Log      []struct{ Level, Message string } `json:"log_history"`
	}
	_ = json.Unmarshal(stdout, &report) // without a report, the reason is in stderr
	text, _, _ := strings.Cut(report.Message, "To search for alternate channels")
	for _, entry := range report.Log {
		if entry.Level == "error" || entry.Level == "critical" {
			text = cmp.Or(text, entry.Message)
		}
	}
	problems := strings.ReplaceAll(strings.Join(report.Problems, "; "), "unsupported request", "a package is in none of the channels")
	return tool.OneLine(preamble.ReplaceAllString(cmp.Or(text, problems, stderr), ""))
}
