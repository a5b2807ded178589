package project

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// marks are the files that tell the root of a project.
var marks = []string{"pyproject.toml", "Project.toml", "package.json"}

// rootOf returns the directory that goes along with a command run from dir: the root of
// the git repository, else that of the nearest project, else dir itself.
func rootOf(dir string) string {
	top := above(dir, ".git")
	if top != "" && !isShared(top) {
		return top
	}
	if at := above(dir, marks...); at != "" {
		return workspaceOf(at)
	}
	return cmp.Or(top, dir)
}

// workspace matches the files of uv and npm that make one project of several.
var workspace = lazyregexp.New(`(?m)^\[tool\.uv\.workspace\]|"workspaces"\s*:`)

// workspaceOf returns the root of the workspace that a project lies in, else the project.
func workspaceOf(project string) string {
	if up := above(filepath.Dir(project), marks...); up != "" && !isShared(up) {
		for _, name := range marks {
			if text, _ := os.ReadFile(filepath.Join(up, name)); workspace.Match(text) {
				return up
			}
		}
	}
	return project
}

// above returns the nearest directory, from dir upwards, that has one of some files.
func above(dir string, names ...string) string {
	for {
		if slices.ContainsFunc(names, func(n string) bool { return exists(filepath.Join(dir, n)) }) {
			return dir
		}
		up := filepath.Dir(dir)
		if up == dir {
			return ""
		}
		dir = up
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// isShared reports whether a directory holds more than one project: a home directory, what
// is above it, one for temporary files, and those of the system.
func isShared(dir string) bool {
	for _, d := range []string{home(), os.TempDir(), "/tmp", "/var/tmp"} {
		if d != "" && in(dir, Real(d)) {
			return true
		}
	}
	return isSystem(dir)
}

// home returns the home directory; empty if there is none.
func home() string {
	dir, err := os.UserHomeDir()
	if err != nil || !filepath.IsAbs(dir) {
		return ""
	}
	return dir
}

// system are directories that every machine has of its own.
var system = []string{"/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/nix", "/opt", "/proc", "/run", "/sbin", "/snap", "/sys", "/usr",
	"/Applications", "/Library", "/System", "/private/etc", "/cvmfs"}

// isSystem reports whether a path is the system's own.
func isSystem(path string) bool {
	return slices.ContainsFunc(system, func(dir string) bool { return in(dir, path) })
}

// in reports whether a path is dir or in it.
func in(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// Real returns a path without links; as much of it as there is.
func Real(path string) string {
	if r, err := filepath.EvalSymlinks(path); err == nil {
		return r
	}
	if up := filepath.Dir(path); up != path {
		return filepath.Join(Real(up), filepath.Base(path))
	}
	return path
}

// slashed returns a path below a directory as a set has it; empty for the directory itself.
func slashed(dir, path string) string {
	rel, err := filepath.Rel(dir, path)
	if err != nil || rel == "." {
		return ""
	}
	return strings.TrimPrefix(filepath.ToSlash(rel), "./")
}
