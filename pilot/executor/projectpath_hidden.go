package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// checkHidden returns an error if a mount over the host's own directory at the project's path would hide files that the
// worker may need.
func checkHidden(ctx context.Context, w workerSettings, l *launch, view *mountns.View) error {
	x := l.x
	login, err := x.Environment.get(ctx)
	if err != nil {
		return err
	}

	needed := []string{x.Dir.Path, x.Packages.Dir, valueOf(login, "HOME"), w.inputs.files.ReadOnlyDir}
	for _, in := range l.attempt.siteInputs {
		if in.Src == "" && in.Site == x.Site {
			return errors.New("it could hide the tasks' files at this site")
		}
		if in.Src != "" && !in.isImage() {
			needed = append(needed, in.Src, in.file)
		}
	}
	for _, path := range needed {
		if path != "" && (isBelow(path, view.Name) || isBelow(realPath(path), view.Path)) {
			return fmt.Errorf("it would hide %s", path)
		}
	}

	for _, pattern := range append(namesIn(view, namedTexts(w, login)), w.program.ProjectPath.Used...) {
		if unsent := firstUnsent(w, view.Path, pattern); unsent != "" {
			return fmt.Errorf("it would hide the host's %s, which the worker lacks", filepath.Join(view.Name, unsent))
		}
	}
	return nil
}

// checkExposed returns an error if a path such as ../results would lead to the host's own files. Without the mount, the
// program's files there are returned, and the host's are not changed.
func checkExposed(wanted *wire.ProjectPath, view *mountns.View) error {
	isSystemDir := view.Covered == "/" || view.Covered == "/home"
	if isSystemDir || len(wanted.UsedAbove) == 0 {
		return nil
	}

	entries, _ := os.ReadDir(view.Covered) // [newCover] deals with a directory that cannot be listed
	for _, e := range entries {
		isUsed := slices.Contains(wanted.UsedAbove, e.Name()) || slices.Contains(wanted.UsedAbove, "*")
		if isUsed && e.Name() != view.FirstName() && !discarded.IsCache(e.Name()) {
			return fmt.Errorf("a path above the project could change the host's %s", filepath.Join(view.Covered, e.Name()))
		}
	}
	return nil
}

// namesIn returns the paths below a view that occur in texts, relative to it. The shell's record of its directories and
// of its last command does not count.
func namesIn(view *mountns.View, texts []string) (names []string) {
	for _, text := range texts {
		variable, value, _ := strings.Cut(text, "=")
		if slices.Contains([]string{"PWD", "OLDPWD", "_"}, variable) {
			continue
		}

		parts := strings.Split(text, ":")
		if strings.HasSuffix(variable, "PATH") { // a directory of a search path may be a link into the project
			for _, dir := range filepath.SplitList(value) {
				parts = append(parts, realPath(dir))
			}
		}
		for _, part := range parts {
			for _, dir := range []string{view.Name, view.Path} {
				for _, rest := range strings.Split(part, dir+"/")[1:] {
					word := rest[:strings.IndexAny(rest+" ", " \t\n'\",;)|<>")]
					names = append(names, filepath.Clean(rest), filepath.Clean(word))
				}
			}
		}
	}

	names = slices.DeleteFunc(names, func(name string) bool { return name == "." || !filepath.IsLocal(name) })
	slices.Sort(names)
	return slices.Compact(names)
}

// firstUnsent returns an entry at or below a name or a pattern that the host's project has and the worker's directory lacks,
// or "". The pattern and the result are relative to the project.
func firstUnsent(w workerSettings, project, pattern string) (unsent string) {
	linked := slices.Clone(w.program.ReadOnly)
	for _, layer := range w.layers {
		for _, link := range layer.links {
			linked = append(linked, link.Path)
		}
	}

	visit := func(name string, e fs.DirEntry, err error) error {
		if e == nil { // the host has no such file
			return nil
		}
		if err == nil {
			isLinked := slices.ContainsFunc(linked, func(dir string) bool { return isBelow(name, dir) })
			isUnused := isByproduct(e.Name()) && !strings.Contains(pattern, e.Name())
			if isLinked || isUnused {
				return skipEntry(e)
			}
			_, err = w.dir.Root().Lstat(name)
		}
		if err != nil {
			unsent = name
		}
		return err
	}

	host := os.DirFS(project)
	names, _ := fs.Glob(host, pattern) // a malformed pattern matches nothing
	for _, name := range append(names, pattern) {
		if fs.WalkDir(host, name, visit) != nil {
			break
		}
	}
	return unsent
}

// skipEntry returns the result by which a walk passes over an entry, and continues with the next.
func skipEntry(e fs.DirEntry) error {
	if e.IsDir() {
		return fs.SkipDir
	}
	return nil
}

// byproducts are the entries that Zorilla, git, editors and other tools create in most projects.
var byproducts = strings.Fields(`zorilla-runs zorilla-last .git __pycache__ .pytest_cache .mypy_cache .ruff_cache
	.ipynb_checkpoints .idea .vscode .DS_Store`)

func isByproduct(name string) bool {
	return slices.Contains(byproducts, name) || strings.HasSuffix(name, ".egg-info")
}
