package packages

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// installScripts are the scripts of a project that "npm ci" runs.
var installScripts = []string{"preinstall", "install", "postinstall", "prepare"}

// ownScripts returns the install scripts of the project and of its workspace members, such as
// "postinstall in package.json".
func (s *nodeSource) ownScripts(lock *nodeLock) (names []string) {
	for _, dir := range append([]string{"."}, lock.members()...) {
		manifest := readNodeManifest(filepath.Join(filepath.Dir(s.path), dir))
		for _, name := range installScripts {
			if manifest.Scripts[name] != "" {
				names = append(names, name+" in "+path.Join(dir, "package.json"))
			}
		}
	}
	return names
}

// maxScriptInput is the size in bytes of the largest project file that install scripts can read.
const maxScriptInput = 4 << 20

// walkScriptInputs calls visit for each file that the project's install scripts can read. Its argument name is
// relative to the directory of the lock file.
func (s *nodeSource) walkScriptInputs(visit func(name string, info fs.FileInfo) error) error {
	top := filepath.Dir(s.path)
	return fs.WalkDir(os.DirFS(top), ".", func(name string, d fs.DirEntry, err error) error {
		file := filepath.Join(top, name)
		switch {
		case err != nil, name == ".":
			return err
		case d.IsDir() && (d.Name() == ".git" || project.IsResults(file) || envdir.Is(name, envdir.Entries(file))):
			return fs.SkipDir
		}
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Size() <= maxScriptInput {
			return visit(name, info)
		}
		return nil
	})
}

// identifyScripts is [source.identify] for [nodeSource.prepareWithScripts].
func (s *nodeSource) identifyScripts(w io.Writer) error {
	return s.walkScriptInputs(func(name string, info fs.FileInfo) error { return identifyFile(w, name, info) })
}

// prepareWithScripts runs "npm ci" on this machine, in a temporary copy of the project, and adds the installed
// packages to the set. A host cannot run the project's own install scripts, because it installs the packages
// without the project's files.
func (s *nodeSource) prepareWithScripts(w *preparation) error {
	if w.planOnly {
		return nil
	}
	root := filepath.Join(w.dir, "project")
	defer removeDir(root)
	dir := filepath.Join(root, slashRel(s.o.Root, filepath.Dir(s.path)))
	err := s.walkScriptInputs(func(name string, info fs.FileInfo) error {
		data, err := readExact(filepath.Join(filepath.Dir(s.path), name))
		if err != nil {
			return err
		}
		copied := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(copied), 0o700); err != nil {
			return err
		}
		return os.WriteFile(copied, data, info.Mode().Perm())
	})
	if err != nil {
		return fmt.Errorf("copy the project for its install scripts: %w", err)
	}
	w.report("running npm ci with the project's install scripts")
	ctx, cancel := context.WithTimeout(w.ctx, install.MaxTime)
	defer cancel()
	cmd := newCommand(ctx, dir, "npm", "ci", "--include=dev", "--ignore-scripts=false", "--no-audit", "--no-fund")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("npm ci: %s", errorMessage(string(out), err))
	}
	return findModules(s.o, root, []string{dir}, s).prepare(w)
}
