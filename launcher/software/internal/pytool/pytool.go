// Package pytool describes the Python project managers that have a "run" command, other than uv: Poetry,
// Pipenv, PDM and Hatch.
//
// These tools find a project's environment by the project's path, so they cannot find it from a worker's
// directory. Most sites do not have them either. The launcher therefore asks the tool on this machine for the
// environment, or for an export of its lock file. Workers get a small script in place of the tool ([Tool.StandIn]).
package pytool

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
)

// A Tool is a project manager.
type Tool struct {
	Name     string // the program
	Manifest string // the file that marks a project
	LockFile string // empty if the tool has none
	Install  string // the command that creates the environment

	query     string // arguments that print the path of the environment, and never create it
	absent    string // text that the query prints if there is no environment, unless it prints nothing
	pointer   string // a file in the project with the path of the interpreter; used if there is no query
	scripts   string // the table in the manifest that defines names for "run"
	dirFlags  bool   // the tool has Poetry's flags -C and -P
	runsFiles bool   // "run x.py" starts Python
	export    func(manifest []byte, installArgs []string) *python.Export
}

// Tools lists the supported tools.
var Tools = []*Tool{
	{
		Name:     "poetry",
		Manifest: "pyproject.toml",
		LockFile: "poetry.lock",
		Install:  "poetry install",
		query:    "env info --path",
		dirFlags: true,
		export:   exportPoetry,
	},
	{
		Name:     "pipenv",
		Manifest: "Pipfile",
		LockFile: "Pipfile.lock",
		Install:  "pipenv install",
		query:    "--venv",
		absent:   "No virtualenv has been created",
		scripts:  "scripts",
		export:   exportPipenv,
	},
	{
		Name:      "pdm",
		Manifest:  "pyproject.toml",
		LockFile:  "pdm.lock",
		Install:   "pdm install",
		pointer:   ".pdm-python", // "pdm info" would create an environment
		scripts:   "tool.pdm.scripts",
		runsFiles: true,
		export:    exportPDM,
	},
	{
		Name:     "hatch",
		Manifest: "pyproject.toml",
		Install:  "hatch env create",
		query:    "env find",
		scripts:  "tool.hatch.envs.default.scripts",
	},
}

// ForLockFile returns the tool whose lock file has the given name, or nil.
func ForLockFile(name string) *Tool {
	return first(func(t *Tool) bool { return t.LockFile == name })
}

func first(match func(*Tool) bool) *Tool {
	if i := slices.IndexFunc(Tools, match); i >= 0 {
		return Tools[i]
	}
	return nil
}

// A Call is a command that runs a tool.
type Call struct {
	Tool       *Tool
	Subcommand string   // such as "run"
	Args       []string // the words after the subcommand; for "run", the program and its arguments
	Dir        string   // the directory in which the tool searches the project
	Unknown    string   // the first flag that workers cannot follow; empty if there is none
}

// neutralFlags change neither the environment nor the program.
var neutralFlags = strings.Fields("-q --quiet -v -vv -vvv --verbose -n --no-interaction --non-interactive --ansi --no-ansi --no-color --no-plugins --no-cache --")

// IsTool reports whether a name or path is that of one of the [Tools].
func IsTool(program string) bool { return named(program) != nil }

// named returns the tool with the given name or path, or nil.
func named(program string) *Tool {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	return first(func(t *Tool) bool { return t.Name == name })
}

// ReadCall parses a simple command that starts in the absolute directory dir. It returns nil if the command
// does not run a tool.
func ReadCall(dir string, words []string) *Call {
	if len(words) == 0 || !IsTool(words[0]) {
		return nil
	}
	c := &Call{Tool: named(words[0]), Dir: dir}
	words = words[1:]

	project := ""
	for ; len(words) > 0; words = words[1:] {
		flag, value := splitFlag(words[0])
		isDirFlag := c.Tool.dirFlags && slices.Contains([]string{"-C", "--directory", "-P", "--project"}, flag)
		if isDirFlag && flag == words[0] && len(words) > 1 {
			words = words[1:]
			value = words[0]
		}
		switch {
		case isDirFlag && (flag == "-C" || flag == "--directory"):
			c.Dir = localfs.Absolute(dir, value)
		case isDirFlag:
			project = value
		case slices.Contains(neutralFlags, words[0]): // the flag does not affect the environment
		case c.Subcommand == "" && flag == "":
			c.Subcommand = words[0]
		case c.Subcommand != "" && (c.Subcommand != "run" || flag == ""):
			c.Args = words
			return c.in(project)
		default:
			c.Unknown = flag
			if slices.Contains(words, "run") {
				c.Subcommand = "run"
			}
			return c
		}
	}
	return c.in(project)
}

// in resolves the value of --project against c.Dir, and returns c.
func (c *Call) in(project string) *Call {
	c.Dir = localfs.Absolute(c.Dir, project)
	return c
}

// splitFlag splits "--flag=value" or "-fvalue". The flag is empty if word is not a flag.
func splitFlag(word string) (flag, value string) {
	switch {
	case strings.HasPrefix(word, "--"):
		flag, value, _ = strings.Cut(word, "=")
	case strings.HasPrefix(word, "-") && len(word) >= 2:
		flag = word[:2]
		value = word[2:]
	}
	return flag, value
}

// Installs reports whether the call installs the packages of the lock file.
func (c *Call) Installs() bool { return c.Subcommand == "install" || c.Subcommand == "sync" }

// Environment returns the directory of the environment that the tool would use for the project in dir. The
// directory may not exist, and is empty if the tool names none. The error is [exec.ErrNotFound] if the tool is
// not installed, or has not chosen an interpreter yet. It is a [*tool.Error] if the tool has failed. The project must be trusted.
func (t *Tool) Environment(ctx context.Context, dir string) (string, error) {
	if t.query == "" {
		python, err := os.ReadFile(filepath.Join(dir, t.pointer))
		if err != nil {
			return "", exec.ErrNotFound
		}
		return filepath.Dir(filepath.Dir(localfs.Absolute(dir, strings.TrimSpace(string(python))))), nil
	}

	out, err := tool.Runner{}.Run(ctx, tool.Command{Program: t.Name, Args: strings.Fields(t.query), Dir: dir, IsQuestion: true})
	failure, failed := errors.AsType[*tool.Error](err)
	if !failed {
		return lastLine(strings.TrimSpace(string(out.Stdout))), err
	}

	// Poetry and Pipenv use the same exit status for a missing environment and for their own errors.
	message := strings.TrimSpace(string(out.Stderr))
	isAbsent := message == "" || (t.absent != "" && strings.Contains(message, t.absent))
	if isAbsent && failure.Exit.Exited() {
		return "", nil
	}
	return "", err
}

func lastLine(text string) string { return text[strings.LastIndexByte(text, '\n')+1:] }
