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

	for _, name := range namesIn(view, namedTexts(w, login)) {
		isKept := slices.ContainsFunc(view.Kept, func(dir string) bool { return isBelow(name, dir) })
		if !isKept && !hasAllFiles(w.dir.Root(), os.DirFS(view.Path), name) {
			return fmt.Errorf("it would hide %s, which the command or a variable names", filepath.Join(view.Name, name))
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

// maxComparedFiles limits the work of [hasAllFiles]. A larger tree counts as different.
const maxComparedFiles = 5000

// hasAllFiles reports whether a worker's directory has all the files that the host has at or below a name or a pattern.
func hasAllFiles(own *os.Root, host fs.FS, pattern string) bool {
	names, _ := fs.Glob(host, pattern) // a malformed pattern matches nothing
	count := 0
	visit := func(name string, e fs.DirEntry, err error) error {
		count++
		switch {
		case e == nil: // the host has no such file
			return nil
		case e.IsDir() && (e.Name() == "__pycache__" || strings.HasSuffix(e.Name(), ".egg-info")):
			return fs.SkipDir
		case err != nil || count > maxComparedFiles:
			return fs.ErrInvalid
		}
		_, err = own.Lstat(name)
		return err
	}

	lacksFiles := func(name string) bool { return fs.WalkDir(host, name, visit) != nil }
	return !slices.ContainsFunc(append(names, pattern), lacksFiles)
}

// firstUnsent returns an entry of the host's directory at the project's path that the worker's directory lacks, or "". A
// list, a link or a compiled program may have its absolute path, and no search of the program finds those.
func firstUnsent(w workerSettings, project string) (unsent string) {
	var packages []wire.Link
	for _, layer := range w.layers {
		packages = append(packages, layer.links...)
	}

	visit := func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			unsent = name
			return fs.SkipAll
		}

		isPackage := slices.ContainsFunc(packages, func(link wire.Link) bool { return link.Path == name })
		isReadOnly := slices.Contains(w.program.ReadOnly, name) // the worker has a link
		if isPackage || isReadOnly || isByproduct(e.Name()) {
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}

		if _, err := w.dir.Root().Lstat(name); err != nil {
			unsent = name
			return fs.SkipAll
		}
		return nil
	}

	_ = fs.WalkDir(os.DirFS(project), ".", visit) // visit returns no error
	return unsent
}

// byproducts are the entries that Zorilla, git, editors and other tools create in most projects.
var byproducts = strings.Fields(`zorilla-runs zorilla-last .git __pycache__ .pytest_cache .mypy_cache .ruff_cache
	.ipynb_checkpoints .idea .vscode .DS_Store`)

func isByproduct(name string) bool {
	return slices.Contains(byproducts, name) || strings.HasSuffix(name, ".egg-info")
}
