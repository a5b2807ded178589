package libraries

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

// NeedGlibc marks the set as unfit if the platform is older than glibc 2.minor, which the named code needs.
func NeedGlibc(w *source.Plan, name string, minor int) {
	if w.Host.Family == "manylinux" && minor > w.Host.Minor {
		w.Set.Unfit = fmt.Sprintf("%s is compiled for glibc 2.%d, but the host has 2.%d", name, minor, w.Host.Minor)
	}
}

// CheckExtensions checks the compiled modules among files, which were built on this machine and are sent with the
// directory dir. It marks the set as unfit if they need a newer glibc, and warns about their shared libraries. The
// name is that of their package.
func CheckExtensions(w *source.Plan, name string, files []string, dir string) {
	extensions := ReadExtensions(files)
	for _, f := range extensions {
		NeedGlibc(w, name, native.Glibc(&f.Binary))
	}
	if text := Warning(w.Query, name, extensions, dir); text != "" {
		w.Warn(text)
	}
}

// ReadExtensions returns the ELF files among the compiled modules of Python and Node.js in files.
func ReadExtensions(files []string) (extensions []*native.File) {
	for _, file := range files {
		if !pydist.IsCompiled(file) && !IsAddon(file) {
			continue
		}
		if f, err := native.Read(project.Real(file)); err == nil {
			extensions = append(extensions, f)
		}
	}
	return extensions
}

// Warning returns a warning if compiled modules use shared libraries of this machine that are not sent,
// and "" otherwise. The modules are sent with the directory dir, and name is that of their package.
func Warning(o *source.Query, name string, extensions []*native.File, dir string) string {
	if len(extensions) == 0 {
		return ""
	}
	// Workers have dir at another path, so they find its libraries only relative to a module.
	searchesNearby := slices.ContainsFunc(extensions, func(f *native.File) bool {
		return strings.Contains(strings.Join(slices.Concat(f.RPath, f.RunPath), ":"), "ORIGIN")
	})
	libraryPath := o.Getenv("LD_LIBRARY_PATH")
	loader := native.NewLoader(o.Dir, libraryPath)
	limit(loader, o.Untrusted, append(filepath.SplitList(libraryPath), dir), func(string) {})

	var unsent []string
	for _, f := range loader.Resolve(extensions).Libraries {
		switch {
		case searchesNearby && native.Contains(dir, f.Path): // the library is sent with the modules
		case o.HasCondaProject() && localfs.IsDir(filepath.Join(f.Path, "..", "..", "conda-meta")): // the conda environment supplies the library
		case !f.Own && slices.Contains(native.CommonLibraries, f.Name): // every host has this library
		default:
			unsent = append(unsent, f.Name)
		}
	}
	if len(unsent) == 0 {
		return ""
	}
	text := fmt.Sprintf("%s was compiled on this machine, and needs shared libraries that are not sent: %s; other machines use their own, if they have them", name, format.SomeOf(unsent))
	return hint.Add(text, "link them statically, or add them to a wheel with auditwheel repair; or "+source.SetupHint)
}

// IsAddon reports whether a file is a compiled module of Node.js that was built on this machine.
func IsAddon(file string) bool {
	return filepath.Ext(file) == ".node" && strings.Contains(filepath.ToSlash(file), "/build/Release/")
}
