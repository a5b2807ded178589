package condaenv

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// locate returns the directory of the environment that a call selects on this machine, or "" if there is none.
// Relative paths start in dir.
func (f *Finder) locate(c command.Conda, dir string) string {
	getenv := f.Getenv
	absolute := func(path string) string {
		if rest, ok := strings.CutPrefix(path, "~/"); ok {
			return filepath.Join(f.Home(), rest)
		}
		if path == "" || filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}

	var found []string
	switch {
	case c.Prefix != "":
		found = environments(absolute(c.Prefix))
	case c.Name == "":
		found = environments(getenv("CONDA_PREFIX"))
	case c.Root != "":
		found = environments(inRoot(absolute(c.Root), c.Name))
	}
	if len(found) > 0 || c.Name == "" {
		return cmp.Or(found...)
	}

	// Starting conda takes about a second, so ask it only if the usual directories give no clear answer. A
	// script often activates an environment that only its cluster has.
	found = environments(f.candidates(c)...)
	if len(found) > 1 || (len(found) == 0 && !c.Activate) {
		found = append(environments(f.askTool(c)), found...)
	}
	return cmp.Or(found...)
}

// environments returns the distinct environments among dirs.
func environments(dirs ...string) (found []string) {
	seen := make(map[string]bool)
	for _, dir := range dirs {
		real, err := filepath.EvalSymlinks(dir)
		if err == nil && envdir.IsConda(dir) && !seen[real] {
			seen[real] = true
			found = append(found, filepath.Clean(dir))
		}
	}
	return found
}

// inRoot returns the directory of the named environment in a conda installation.
func inRoot(root, name string) string {
	if name == "base" {
		return root
	}
	return filepath.Join(root, "envs", name)
}

// candidates returns the directories in which the tools usually store the named environment.
func (f *Finder) candidates(c command.Conda) (dirs []string) {
	getenv := f.Getenv
	if getenv("CONDA_DEFAULT_ENV") == c.Name {
		dirs = append(dirs, getenv("CONDA_PREFIX"))
	}
	for _, dir := range slices.Concat(filepath.SplitList(getenv("CONDA_ENVS_PATH")), filepath.SplitList(getenv("CONDA_ENVS_DIRS"))) {
		dirs = append(dirs, filepath.Join(dir, c.Name))
	}

	roots := []string{getenv("MAMBA_ROOT_PREFIX")}
	if program := f.programOf(c); program != "" {
		roots = append(roots, filepath.Dir(filepath.Dir(program)))
	}
	if home := f.Home(); home != "" {
		for _, name := range []string{".conda", "miniforge3", "miniconda3", "mambaforge", "anaconda3", "micromamba", ".local/share/mamba"} {
			roots = append(roots, filepath.Join(home, name))
		}
		registered, _ := os.ReadFile(filepath.Join(home, ".conda", "environments.txt")) // the file is optional
		for line := range strings.Lines(string(registered)) {
			if dir := strings.TrimSpace(line); filepath.Base(dir) == c.Name {
				dirs = append(dirs, dir)
			}
		}
	}

	for _, root := range roots {
		if root != "" {
			dirs = append(dirs, inRoot(root, c.Name))
		}
	}
	return dirs
}

// programOf returns the path of the call's tool on this machine, or "" if it is not installed. The tool is often
// a shell function, whose program is not on the PATH.
func (f *Finder) programOf(c command.Conda) string {
	for _, path := range []string{f.Getenv("CONDA_EXE"), f.Getenv("MAMBA_EXE")} {
		if strings.TrimSuffix(filepath.Base(path), ".exe") == c.Tool {
			return path
		}
	}
	return f.SearchPath(c.Tool)
}

// askTool returns the directory that the call's tool uses for the named environment, or "".
func (f *Finder) askTool(c command.Conda) string {
	if filepath.Base(c.Name) != c.Name || strings.HasPrefix(c.Name, "-") {
		return "" // the tool would treat the name as an option or a path, and run the activation scripts there
	}

	// A failure prints no directory. The tool is often not on the PATH, so it is not run as a query.
	out, _ := f.Tools.ForUser().Run(context.Background(), tool.Command{
		Program:    f.programOf(c),
		Args:       []string{"run", "-n", c.Name, "printenv", "CONDA_PREFIX"},
		IsQuestion: true,
	})
	text := strings.TrimSpace(string(out.Stdout))
	return text[strings.LastIndex(text, "\n")+1:] // activation scripts may print lines before it
}
