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
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// ErrNoTool reports that this machine has no program that can resolve conda packages.
var ErrNoTool = errors.New("conda packages need micromamba, mamba, conda or pixi on this machine, but none is installed")

// toolNames lists the supported tools, in the order of preference.
var toolNames = []string{"micromamba", "mamba", "conda", "pixi"}

// toolTimeout limits one run of a tool, which may have to download the index of several channels.
const toolTimeout = 30 * time.Minute

// A tool is the user's micromamba, mamba, conda or pixi.
type tool struct {
	name string // one of toolNames
	path string
}

// findTool returns the tool that the user's shell has initialized, or else one on the PATH, or else one in a
// directory that installers use by default. The PATH is not enough, because conda is often a shell function.
func findTool() (tool, error) {
	candidates := append([]string{os.Getenv("MAMBA_EXE"), os.Getenv("CONDA_EXE")}, toolNames...)
	candidates = append(candidates, os.Getenv("PIXI_EXE"))
	home, _ := os.UserHomeDir()
	dirs := []string{filepath.Join(home, ".local"), home, os.Getenv("MAMBA_ROOT_PREFIX"), pixiHome()}
	for _, name := range []string{"micromamba", "miniforge3", "mambaforge", "miniconda3", "anaconda3", "opt/miniconda3", "opt/anaconda3"} {
		dirs = append(dirs, filepath.Join(home, name))
	}
	dirs = append(dirs, "/opt/conda", "/opt/miniconda3", "/opt/anaconda3", "/opt/homebrew/Caskroom/miniforge/base")
	bin := "bin"
	if runtime.GOOS == "windows" {
		bin = "Scripts"
	}
	for _, dir := range dirs {
		for _, name := range toolNames {
			candidates = append(candidates, filepath.Join(dir, bin, name))
		}
	}
	for _, candidate := range candidates {
		path, err := exec.LookPath(candidate)
		if err != nil || !filepath.IsAbs(path) {
			continue
		}
		for _, name := range toolNames {
			if strings.Contains(filepath.Base(path), name) {
				return tool{name, path}, nil
			}
		}
	}
	return tool{}, hint.Errorf(ErrNoTool, `install micromamba: "${SHELL}" <(curl -L micro.mamba.pm/install.sh)`)
}

// HasTool reports whether this machine has a program that can resolve conda packages.
func HasTool() bool {
	_, err := findTool()
	return err == nil
}

// A toolError is the failure of a tool, with its explanation.
type toolError struct {
	text     string
	glibc    bool // the explanation mentions the version of glibc
	notFound bool // conda found no package for a search
}

func (e *toolError) Error() string { return e.text }

// IsUnsolvable reports whether an error of [Resolver.Resolve] is the tool's refusal of the request.
func IsUnsolvable(err error) bool {
	_, ok := errors.AsType[*toolError](err)
	return ok
}

// run runs the tool in dir with additional variables, and decodes its output into result unless that is nil.
// If the tool fails, the error is a [*toolError].
func (t tool) run(ctx context.Context, dir string, env []string, result any, args ...string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, toolTimeout, fmt.Errorf("%s timed out after %v", t.name, toolTimeout))
	defer cancel()
	cmd := exec.CommandContext(ctx, t.path, args...)
	cmd.Dir = dir
	cmd.Env = slices.Concat(os.Environ(), []string{"NO_COLOR=1", "TMPDIR=" + dir}, env)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = time.Second
	err := runChild(cmd)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		var report struct {
			Exception string `json:"exception_name"`
		}
		_ = json.Unmarshal(stdout.Bytes(), &report) // only conda prints such a report
		return &toolError{
			notFound: strings.HasPrefix(report.Exception, "PackagesNotFound"),
			text:     cmp.Or(explanation(stdout.Bytes(), stderr.String()), err.Error()),
			glibc:    strings.Contains(stdout.String()+stderr.String(), "__glibc"),
		}
	case result == nil:
		return nil
	}
	if err := json.Unmarshal(stdout.Bytes(), result); err != nil {
		return fmt.Errorf("read the output of %s %s: %w", t.name, args[0], err)
	}
	return nil
}

var (
	preamble = lazyregexp.New(`(?s)^.*(Could not solve for environment specs\s+The following packages? (could not be installed|are incompatible)|Cannot solve the request because of:)`)
	drawing  = lazyregexp.New(`[─│└├╰╭┬·▶×]+| =\* \*|\b(critical|error|warning) +libmamba\b|^Error:`)
	// wrappedURL matches a line break after a slash or hyphen. pixi breaks URLs there, which could hide a token
	// from [Redact].
	wrappedURL = lazyregexp.New(`(\S[/-])\n\s*`)
)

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
	return OneLine(preamble.ReplaceAllString(cmp.Or(text, problems, stderr), ""))
}

// OneLine returns the message of a tool as one short line, without decoration and credentials.
func OneLine(text string) string {
	text = wrappedURL.ReplaceAllString(drawing.ReplaceAllString(text, ""), "$1")
	text = strings.Join(strings.Fields(text), " ")
	text = strings.TrimSuffix(Redact(text), ".")
	const maxLength = 600
	if len(text) > maxLength {
		text = strings.ToValidUTF8(text[:maxLength], "") + "..."
	}
	return text
}
