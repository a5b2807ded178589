package pydist

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A build backend installs an editable package as a loader: a .pth file that lists directories, or a small
// module that maps module names to paths. The layout of the package is read from these loaders.

// isLoader reports whether a file of an editable package may contain the paths of its modules.
func isLoader(name string) bool {
	return strings.HasSuffix(name, ".pth") || strings.HasSuffix(name, ".py")
}

// pathLiteral matches a Python string literal with an absolute path.
var pathLiteral = lazyregexp.New(`'(?:/|[A-Za-z]:\\\\)[^'\n]+'|"(?:/|[A-Za-z]:\\\\)[^"\n]+"`)

// replacePaths calls replace for each absolute path in the loader with the given name and text. If the result
// is not empty, it is a Python expression that replaces the path.
func replacePaths(name, text string, replace func(path string) string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		path := strings.TrimSpace(line)
		if strings.HasSuffix(name, ".pth") && filepath.IsAbs(path) {
			if to := replace(path); to != "" {
				line = "import sys; sys.path.append(" + to + ")\n" // Python executes the lines that begin with import
			}
			b.WriteString(line)
			continue
		}
		b.WriteString(pathLiteral.ReplaceAllStringFunc(line, func(literal string) string {
			if to := replace(strings.ReplaceAll(literal[1:len(literal)-1], `\\`, `\`)); to != "" {
				return to
			}
			return literal
		}))
	}
	return b.String()
}

// Relocate returns the text of a loader in which each path below the directory project refers to the same path
// in the directory of the worker that runs the loader. The name is the loader's file name.
func Relocate(name, text, project string) string {
	return replacePaths(name, text, func(path string) string {
		rel, ok := Below(project, path)
		if !ok {
			return ""
		}
		return fmt.Sprintf("__import__('os').path.normpath(__import__('os').environ.get('ZORILLA_SCRATCH', '/nonexistent') + %+q)", "/"+rel)
	})
}

// Below returns the slash-separated path of file relative to dir, and reports whether file is dir or is inside
// it. The path of file may lead to dir through symbolic links. Nothing is below an empty dir.
func Below(dir, file string) (rel string, ok bool) {
	want, err := os.Stat(dir)
	if err != nil {
		return "", false
	}
	for up := filepath.Clean(file); ; up = filepath.Dir(up) {
		info, err := os.Stat(up)
		if err == nil && os.SameFile(info, want) {
			rel, err := filepath.Rel(up, file)
			return filepath.ToSlash(rel), err == nil
		}
		if up == filepath.Dir(up) {
			return "", false
		}
	}
}

// PathsIn returns the absolute paths in a loader. It returns none if the file cannot be read.
func PathsIn(file string) (paths []string) {
	text, _ := os.ReadFile(file)
	replacePaths(file, string(text), func(path string) string {
		paths = append(paths, path)
		return ""
	})
	return paths
}

// Modules returns the paths of the modules, including compiled ones, that an editable package imports from its
// source directory.
func (d *Dist) Modules() (modules []string, err error) {
	files, err := d.Files()
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if !isLoader(f.Name) {
			continue
		}
		for _, path := range PathsIn(d.Path(f)) {
			if rel, ok := Below(d.Source, path); ok {
				modules = append(modules, modulesAt(path, rel == ".")...)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(modules))), nil
}

var identifier = lazyregexp.New(`^[\pL_][\pL\d_]*$`)

// modulesAt returns the modules below a path from a loader. If the path is the top of a source directory, it
// also contains data and results, so only the directories with an __init__.py are searched.
func modulesAt(path string, top bool) (modules []string) {
	entries, err := os.ReadDir(path)
	if err != nil { // the path is that of one module, possibly without its extension
		entries, _ = os.ReadDir(filepath.Dir(path))
		entries = slices.DeleteFunc(entries, func(entry fs.DirEntry) bool {
			return !strings.HasPrefix(entry.Name()+".", filepath.Base(path)+".")
		})
		path = filepath.Dir(path)
	}
	for _, entry := range entries {
		file := filepath.Join(path, entry.Name())
		switch {
		case !entry.IsDir() && (filepath.Ext(file) == ".py" || IsCompiled(file)):
			modules = append(modules, file)
		case !entry.IsDir(), !identifier.MatchString(entry.Name()), entry.Name() == cacheDir: // the entry is neither a module nor a package
		case !top || exists(filepath.Join(file, "__init__.py")):
			modules = append(modules, modulesAt(file, false)...)
		}
	}
	return modules
}

// IsCompiled reports whether a file name is that of a compiled module or a shared library.
func IsCompiled(name string) bool {
	return slices.Contains([]string{".so", ".pyd", ".dylib", ".dll"}, filepath.Ext(name)) || strings.Contains(filepath.Base(name), ".so.")
}
