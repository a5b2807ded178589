package python

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// A pyproject holds the fields of a pyproject.toml that this package uses.
type pyproject struct {
	Project struct {
		Name    string   `toml:"name"`
		Dynamic []string `toml:"dynamic"`
	} `toml:"project"`
	Build *struct{} `toml:"build-system"`
	Tool  struct {
		UV struct {
			Package *bool `toml:"package"`
		} `toml:"uv"`
	} `toml:"tool"`
}

// static reports whether the file declares all the metadata that is needed to lock the package (PEP 621).
func (p *pyproject) static() bool {
	return p.Project.Name != "" && !slices.ContainsFunc(p.Project.Dynamic, func(field string) bool {
		return slices.Contains([]string{"version", "dependencies", "optional-dependencies", "requires-python"}, field)
	})
}

// isPackage reports whether the project is meant to be installed.
func (p *pyproject) isPackage() bool {
	if p.Tool.UV.Package != nil {
		return *p.Tool.UV.Package
	}
	return p.Build != nil && p.Project.Name != ""
}

// readProject reads a pyproject.toml. A missing file gives an empty result.
func (finder *Finder) readProject(file string) (*pyproject, error) {
	data, err := finder.ReadText(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	p := new(pyproject)
	if err := toml.Unmarshal(data, p); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

// A Reference is a local path in a requirements, lock or project file.
type Reference struct {
	Path     string
	Editable bool
}

var (
	// requirementPath matches a line of a requirements file, and captures its option and the text that may be a path.
	requirementPath = lazyregexp.New(`(?m)^[ \t]*(-[rcef]|--[a-z-]+)?[ =]*(?:[\w.\[\],-]+ *@ *)?([^\s\[;#]+)`)
	// tomlPath matches a setting that may be a path, and captures its key, its value and a following "editable".
	tomlPath = lazyregexp.New(`\b(editable|directory|path|registry|url|file")"? *[=:] *["'](?:file:///\$\{PROJECT_ROOT\}/)?([^"']+)["'](, *editable *= *true)?|@ *(file:[^"';\s]+)`)
)

// referencesIn returns the texts in a requirements or TOML file that may be local paths.
func referencesIn(name, text string) (list []Reference) {
	if strings.HasSuffix(name, ".toml") || strings.HasSuffix(name, ".lock") {
		for _, m := range tomlPath.FindAllStringSubmatch(text, -1) {
			list = append(list, Reference{pydist.PathOfURL(m[2] + m[4]), m[1] == "editable" || m[3] != ""})
		}
	} else {
		for _, m := range requirementPath.FindAllStringSubmatch(text, -1) {
			if m[1] != "" || strings.ContainsAny(m[2], `./\`) { // pip reads any other word as the name of a package
				list = append(list, Reference{pydist.PathOfURL(m[2]), m[1] == "-e" || m[1] == "--editable"})
			}
		}
	}
	return slices.DeleteFunc(list, func(r Reference) bool { return strings.Contains(r.Path, "://") })
}

// archiveExtensions are the extensions of wheels and source archives.
var archiveExtensions = []string{".whl", ".gz", ".zip", ".bz2"}

// maxReferences is the maximum number of files that are searched for references, for one set of packages.
const maxReferences = 1000

// withReferences returns the given requirements or lock files, followed by all such files that they refer to,
// recursively. It also returns the local wheels, archives and directories that those files name.
func (finder *Finder) withReferences(files ...string) (lists []string, local []Reference) {
	lists = slices.Clone(files)
	for i := 0; i < len(lists) && i < maxReferences; i++ {
		text, _ := finder.ReadText(lists[i]) // uv reports the error later
		for _, r := range referencesIn(lists[i], string(textfile.UnixLines(text))) {
			r.Path = localfs.Absolute(filepath.Dir(lists[i]), r.Path)
			if !finder.Untrusted.Allows(r.Path) {
				continue // uv cannot read it either
			}
			list := r.Path
			if localfs.IsDir(r.Path) || slices.Contains(archiveExtensions, filepath.Ext(r.Path)) {
				local = append(local, r)
				list = filepath.Join(r.Path, "pyproject.toml")
			}
			if localfs.IsFile(list) && !slices.Contains(lists, list) {
				lists = append(lists, list)
			}
		}
	}
	return lists, local
}

// identifyReferences writes to w everything that determines the packages for a result of [withReferences].
func (finder *Finder) identifyReferences(w io.Writer, lists []string, local []Reference) {
	for _, file := range lists {
		text, _ := finder.ReadText(file) // uv reports the error later
		fmt.Fprintf(w, "%q %s\n", localfs.SlashRel(finder.Root, file), localfs.Sum(text))
	}
	for _, r := range local {
		finder.IdentifyLocal(w, r)
	}
}

// IdentifyLocal writes to w everything that determines the wheel for a local file or directory.
func (finder *Finder) IdentifyLocal(w io.Writer, r Reference) {
	files := sourceFiles(r.Path)
	if rel, inside := finder.InCopy(r.Path); inside && r.Editable {
		fmt.Fprintf(w, "editable %q\n", rel)
		// Workers import the modules from their copy, so only the metadata counts, unless code is compiled.
		compiles := slices.ContainsFunc(files, isCompilerInput)
		files = slices.DeleteFunc(files, func(file string) bool {
			isMetadata := slices.Contains([]string{"pyproject.toml", "setup.py", "setup.cfg"}, filepath.Base(file))
			return pydist.IsCompiled(file) || (!isMetadata && !compiles)
		})
	}
	finder.identifyTree(w, files)
}

// isCompilerInput reports whether a file is source code in a compiled language.
func isCompilerInput(file string) bool {
	return slices.Contains(strings.Fields(".c .cc .cpp .cxx .h .hpp .cu .pyx .pxd .rs .f .f90 .go .zig"), strings.ToLower(filepath.Ext(file)))
}

// sourceFiles returns the files below path that a build may read, or path itself if it is a file. It omits hidden
// directories, environments, and the output of builds and runs.
func sourceFiles(path string) (files []string) {
	top := project.Real(path)
	filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // the build reports unreadable files
		if err != nil {
			return nil
		}
		if !d.IsDir() {
			files = append(files, file)
			return nil
		}

		name := d.Name()
		isOutput := filepath.Dir(file) == top && slices.Contains([]string{"build", "dist", "target"}, name)
		isGenerated := name == "__pycache__" || name == "node_modules" || strings.HasSuffix(name, ".egg-info")
		mayBeSource := name[0] != '.' && !isOutput && !isGenerated
		if file == top {
			return nil
		}
		if !mayBeSource || isVirtualEnvironment(file) || project.IsResults(file) {
			return fs.SkipDir
		}
		return nil
	})
	return files
}

// identifyTree writes the content of files to w. For speed, data and large files are represented by their size
// and modification time.
func (finder *Finder) identifyTree(w io.Writer, files []string) {
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			continue
		}
		isCode := isCompilerInput(file) || slices.Contains([]string{".py", ".toml", ".cfg", ".whl"}, filepath.Ext(file))
		if isCode && info.Size() <= localfs.MaxScriptBytes && finder.Untrusted.MayRead(file) {
			data, _ := localfs.ReadBytes(file) // the build reports the error
			fmt.Fprintf(w, "%q %s\n", file, localfs.Sum(data))
		} else {
			fmt.Fprintf(w, "%q %d %d\n", file, info.Size(), info.ModTime().UnixNano())
		}
	}
}
