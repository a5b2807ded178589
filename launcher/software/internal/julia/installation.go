package julia

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
)

// An Installation is the Julia of this machine.
type Installation struct {
	Command []string // the program, and the argument that selects a version with juliaup; nil if there is no Julia
	Version string   // such as "1.12.5"; empty if it is unknown
	Depots  []string // the user's depots, without those that are part of Julia

	home string
}

var versionLine = lazyregexp.New(`^\s*julia version (\d[\w.+-]*)`)

// Inspect describes the Julia that command starts in dir. The command is nil if this machine has no Julia.
// The argument depotPath is the value of JULIA_DEPOT_PATH, and home is the user's home directory.
func Inspect(tools tool.Runner, command []string, dir, depotPath, home string) *Installation {
	in := &Installation{Command: command, Depots: parseDepotPath(depotPath, home), home: home}
	if command == nil {
		return in
	}

	// juliaup may select the version by the directory, or by an argument that a script of the project has chosen.
	if len(command) == 1 {
		tools = tools.ForUser()
	}
	out, _ := tools.Run(context.Background(), tool.Command{Program: command[0], Args: append(command[1:], "--version"), Dir: dir, IsQuestion: true})
	if m := versionLine.FindSubmatch(out.Stdout); m != nil {
		in.Version = string(m[1])
	}
	return in
}

// parseDepotPath returns the user's depots for a value of JULIA_DEPOT_PATH.
func parseDepotPath(value, home string) (depots []string) {
	for i, entry := range strings.Split(value, string(os.PathListSeparator)) {
		if entry == "" && i == 0 {
			entry = "~/.julia"
		}
		if entry != "" {
			depots = append(depots, expandHome(entry, home))
		}
	}
	return depots
}

func expandHome(path, home string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		return filepath.Join(home, rest)
	}
	return path
}

// Minor returns the first two numbers of a version of Julia.
func Minor(version string) string {
	parts := strings.SplitN(version, ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}

// LoadPath returns the entries of a value of JULIA_LOAD_PATH, with the default entries and the version filled in.
func (in *Installation) LoadPath(value string) (entries []string) {
	for entry := range strings.SplitSeq(value, string(os.PathListSeparator)) {
		if entry == "" {
			entries = append(entries, "@", "@v"+Minor(in.Version), "@stdlib")
		} else {
			entries = append(entries, strings.Replace(entry, "@v#.#", "@v"+Minor(in.Version), 1))
		}
	}
	return entries
}

// InDepot returns the path of a file or directory in the first of the user's depots that has it, or "".
func (in *Installation) InDepot(name string) string {
	for _, depot := range in.Depots {
		path := filepath.Join(depot, filepath.FromSlash(name))
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// Resolve returns the project file that a value of --project or an entry of the load path names, or "" if
// there is none. Julia starts in dir, and runs the given script.
func (in *Installation) Resolve(name, dir, script string) string {
	if rest, ok := strings.CutPrefix(name, "@script"); ok {
		name = "@."
		dir = filepath.Clean(filepath.Dir(localfs.Absolute(dir, script)) + rest)
	}

	switch {
	case name == "", name == "@", name == "@stdlib":
		return ""
	case name == "@.":
		for firstFile(dir, ProjectNames...) == "" && dir != in.home && dir != filepath.Dir(dir) {
			dir = filepath.Dir(dir)
		}
	case name[0] == '@':
		dir = in.InDepot("environments/" + name[1:])
		if dir == "" {
			return ""
		}
	case strings.HasSuffix(name, ".toml"):
		return firstFile(dir, expandHome(name, in.home))
	default:
		dir = localfs.Absolute(dir, expandHome(name, in.home))
	}
	return firstFile(dir, ProjectNames...)
}
