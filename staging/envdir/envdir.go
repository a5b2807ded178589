// Package envdir recognizes the directories in which package managers install software, such as virtual
// environments and node_modules.
//
// Such a directory is large, and works only on the host that created it. It is therefore neither sent as
// part of a project nor returned as a result, unless the user names it.
package envdir

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/glob"
)

// places lists the last path elements of the environments that are recognized by their location.
var places = []string{
	".pixi", "node_modules", "__pypackages__", ".julia", ".CondaPkg",
	"renv/library", "renv/sandbox", "renv/staging", "packrat/lib",
	// The rest of .nextflow is the history of runs, which "nextflow -resume" needs.
	".nextflow/framework", ".nextflow/plugins", ".nextflow/capsule",
	// Cargo's compiled dependencies. The programs that it builds beside them are results.
	"target/debug/deps", "target/debug/build", "target/debug/incremental", "target/debug/.fingerprint",
	"target/release/deps", "target/release/build", "target/release/incremental", "target/release/.fingerprint",
}

// Is reports whether the directory with the slash-separated path dir is an environment. The argument has is
// a function that reports whether the directory contains an entry of a given name.
func Is(dir string, has func(name string) bool) bool {
	isPlace := func(place string) bool {
		parent, ok := strings.CutSuffix(dir, place)
		return ok && (parent == "" || strings.HasSuffix(parent, "/"))
	}
	isCondaCache := path.Base(dir) == "pkgs" && (has("urls.txt") || has("urls"))
	return IsPrefix(has) || isCondaCache || isJuliaDepot(has) || slices.ContainsFunc(places, isPlace)
}

// isJuliaDepot reports whether a directory is a depot of Julia. The names in a depot are common in other
// directories too, so three of them must be present.
func isJuliaDepot(has func(name string) bool) bool {
	if !has("packages") {
		return false
	}
	others := []string{"registries", "compiled", "artifacts", "scratchspaces", "logs"}
	found := slices.DeleteFunc(others, func(name string) bool { return !has(name) })
	return len(found) >= 2 && (has("registries") || has("compiled"))
}

// IsPrefix reports whether a directory is a virtual or conda environment. These contain their own absolute
// path, so a copy does not work even on the same host. The argument has is the same as for [Is].
func IsPrefix(has func(name string) bool) bool { return has("pyvenv.cfg") || has("conda-meta") }

// IsBookkeeping reports whether the entry with a slash-separated path is one that pixi writes beside its
// environments whenever it runs. A user does not miss such an entry among the results.
func IsBookkeeping(entry string) bool {
	dir, name := path.Split(entry)
	return path.Base(dir) == ".pixi" && name != "envs"
}

// Entries returns a function that reports whether the directory dir on disk has an entry of a given name. The
// function can be passed to [Is] and [IsPrefix].
func Entries(dir string) func(name string) bool {
	return func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil
	}
}

// A Filter finds the environments to leave out during one walk of a directory tree. The walk must visit a
// directory before its contents.
type Filter struct {
	// Globs are the user's patterns. An environment that one of them names is not left out; see
	// [glob.List.Names].
	Globs glob.List

	named []string // the environments that Globs name, each with a trailing slash
}

// LeavesOut reports whether to leave out a directory. The arguments are those of [Is].
func (f *Filter) LeavesOut(dir string, has func(name string) bool) bool {
	inNamed := slices.ContainsFunc(f.named, func(outer string) bool { return strings.HasPrefix(dir, outer) })
	if inNamed || !Is(dir, has) {
		return false
	}
	if f.Globs.Names(dir) {
		f.named = append(f.named, dir+"/")
		return false
	}
	return true
}

// IsConda reports whether dir is a conda environment.
func IsConda(dir string) bool { return dir != "" && Entries(dir)("conda-meta") }

// IsCondaBase reports whether the conda environment dir is the base environment of its installation.
func IsCondaBase(dir string) bool { return Entries(dir)("condabin") }
