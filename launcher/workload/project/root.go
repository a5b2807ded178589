package project

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// rootMarkers lists the files that identify the root of a project. So does a file NAME.Rproj of RStudio.
var rootMarkers = []string{
	"pyproject.toml", "pixi.toml", "Project.toml", "JuliaProject.toml", "renv.lock", "package.json",
	"pom.xml", "build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts", "build.sbt", "project.clj",
}

// projectAbove returns the nearest directory at or above dir that is the root of a project, or "".
func projectAbove(dir string) string {
	for {
		hasFile := func(name string) bool { return exists(filepath.Join(dir, name)) }
		if slices.ContainsFunc(rootMarkers, hasFile) || hasRStudioProject(dir) {
			return dir
		}
		up := filepath.Dir(dir)
		if up == dir {
			return ""
		}
		dir = up
	}
}

// hasRStudioProject reports whether dir has a file NAME.Rproj. It lists no shared directory, which may be very large.
func hasRStudioProject(dir string) bool {
	if isShared(dir) {
		return false
	}
	list, _ := os.ReadDir(dir) // a directory that cannot be listed is no project
	return slices.ContainsFunc(list, func(d fs.DirEntry) bool { return !d.IsDir() && filepath.Ext(d.Name()) == ".Rproj" })
}

// rootOf returns the directory that is sent with a command that runs in dir. It is the root of the git
// repository, or else the root of the nearest project, or else dir itself.
func rootOf(dir string) string {
	top := above(dir, ".git")
	if top != "" && !isShared(top) {
		return top
	}
	if at := projectAbove(dir); at != "" {
		return workspaceOf(at)
	}
	return cmp.Or(top, dir)
}

// workspace matches the settings that combine several projects into a workspace. They are those of uv, npm, Maven,
// Gradle and sbt.
var workspace = lazyregexp.New(`(?m)^\[tool\.uv\.workspace\]|"workspaces"\s*:|<modules>|^\s*include\s*[('"]|\.aggregate\(`)

// workspaceOf returns the root of the outermost workspace that contains a project, or the project itself if there is
// none.
func workspaceOf(project string) string {
	up := projectAbove(filepath.Dir(project))
	if up == "" || up == project || isShared(up) {
		return project
	}
	definesWorkspace := func(name string) bool { return workspace.Match(readIn(up, name)) }
	if slices.ContainsFunc(rootMarkers, definesWorkspace) {
		return workspaceOf(up)
	}
	return project
}

// readIn returns the content of the named file in dir. It returns nil if the file cannot be read, or is a link that
// leads out of dir.
func readIn(dir, name string) []byte {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer root.Close()

	data, _ := root.ReadFile(name)
	return data
}

// above returns the nearest directory at or above dir that contains the named file, or "".
func above(dir, name string) string {
	for {
		if exists(filepath.Join(dir, name)) {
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

// isShared reports whether a directory holds more than one project. That applies to the home directory,
// temporary directories, their ancestors, system directories, and the top of a drive.
func isShared(dir string) bool {
	for _, d := range []string{home(), os.TempDir(), "/tmp", "/var/tmp"} {
		if d != "" && in(dir, Real(d)) {
			return true
		}
	}
	return isSystem(dir) || (filepath.VolumeName(dir) != "" && filepath.Dir(dir) == dir)
}

// BelongsToHost reports whether a path outside the directory root is never sent for an argument of a command, because
// each host has its own: a system file, or a directory such as /tmp.
func BelongsToHost(root, file string) bool {
	real, err := located(file)
	return err == nil && !in(root, real) && isShared(real)
}

// home returns the home directory, or "" if there is none.
func home() string {
	dir, err := os.UserHomeDir()
	if err != nil || !filepath.IsAbs(dir) {
		return ""
	}
	return dir
}

// system lists the system directories, which each machine provides itself.
var system = []string{"/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/nix", "/opt", "/proc", "/run", "/sbin", "/snap", "/sys", "/usr",
	"/Applications", "/Library", "/System", "/private/etc", "/cvmfs"}

// isSystem reports whether a path is in a system directory.
func isSystem(path string) bool {
	return slices.ContainsFunc(system, func(dir string) bool { return in(dir, path) })
}

// in reports whether path is dir or is inside dir.
func in(dir, path string) bool { return disk.IsInside(dir, path) }

// Real resolves the symbolic links in the part of path that exists, and appends the rest unchanged.
func Real(path string) string {
	if r, err := filepath.EvalSymlinks(path); err == nil {
		return r
	}
	if up := filepath.Dir(path); up != path {
		return filepath.Join(Real(up), filepath.Base(path))
	}
	return path
}

// slashed returns path relative to dir and with slashes, as in a file set. It returns "" for dir itself.
func slashed(dir, path string) string {
	rel, err := filepath.Rel(dir, path)
	if err != nil || rel == "." {
		return ""
	}
	return strings.TrimPrefix(filepath.ToSlash(rel), "./")
}

// parent returns the directory that contains at, or "" at the top level.
func parent(at string) string {
	if dir := path.Dir(at); dir != "." {
		return dir
	}
	return ""
}

// join appends name to the slash-separated path at, which may be empty.
func join(at, name string) string {
	if at == "" {
		return name
	}
	return at + "/" + name
}

// located returns the absolute path of a file, without links in its directory.
func located(file string) (string, error) {
	abs, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	return filepath.Join(Real(filepath.Dir(abs)), filepath.Base(abs)), nil
}

func relativeTo(dir, file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(dir, file)
}
