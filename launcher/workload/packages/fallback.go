package packages

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// FallbackOptions describe the command for which [FindFallbacks] creates layers.
type FallbackOptions struct {
	Calls       []command.Call // the command itself, followed by the commands that it may run
	Runtime     string         // the value of --runtime
	Dir         string         // absolute path of the command's directory
	Root        string         // absolute path of the project; empty if there is none
	LibraryPath string         // the value of LD_LIBRARY_PATH
	Executables []string       // local paths of executable files that are sent; a script may start any of them
	Cache       string         // cache directory; empty means the user's default
	// Untrusted limits the shared libraries that the project's programs can choose; see [Options.Untrusted].
	Untrusted project.Boundary
	// Local is set if all workers run on this machine, with the environment of this process.
	Local bool

	// WorkerPath returns the path of a local file in a worker's directory, and reports whether the file is sent.
	WorkerPath func(file string) (string, bool)
	Warn       func(string) // receives warnings for the user
}

// FindFallbacks returns the layers that a host installs only if it lacks something that the command needs:
// Java, Apptainer or shared libraries. They must come last in a job's list, because the other layers may provide
// those items. FindFallbacks reads only the headers of files, and starts no program.
func FindFallbacks(o FallbackOptions) (List, error) {
	dir, err := cacheDir(o.Cache)
	if err != nil {
		return nil, nil // without a cache nothing can be sent, but hosts may not lack anything
	}
	var list List
	for _, find := range []func() (source, *wire.Needs){o.findJava, o.findApptainer, o.findLibraries} {
		s, needs := find()
		if s == nil {
			continue
		}
		l, err := newFallback(s, needs, dir)
		if err != nil {
			return nil, err
		}
		list = append(list, l)
	}
	return list, nil
}

// newFallback returns the layer for a source whose sets are cached in the directory cache.
func newFallback(s source, needs *wire.Needs, cache string) (*Layer, error) {
	l := &Layer{From: s.label(), opts: processOptions(), source: s, cache: &Cache{cache}}
	l.Except = true
	l.Needs = needs
	h := sha256.New()
	fmt.Fprintf(h, "fallback 1 %s\n", s.label())
	if err := s.identify(h); err != nil {
		return nil, err
	}
	h.Sum(l.Name[:0])
	return l, nil
}

// processOptions returns the options with which a fallback is prepared: only the environment of this process.
func processOptions() *Options { return &Options{Getenv: os.Getenv, Warn: func(string) {}} }

// IsFallback reports whether hosts install the layer only if they lack something; see [wire.Needs]. Such a
// layer is prepared only at the request of a host.
func (l *Layer) IsFallback() bool { return l.Needs != nil }

// Fallbacks returns the layers that are fallbacks.
func (list List) Fallbacks() List {
	return slices.DeleteFunc(slices.Clone(list), func(l *Layer) bool { return !l.IsFallback() })
}

// HasFallbackFor reports whether every host gets the named program if it lacks it.
func (list List) HasFallbackFor(program string) bool {
	isJava := program == "java" || program == "javac"
	return slices.ContainsFunc(list.Fallbacks(), func(l *Layer) bool {
		return isJava && l.Needs.Java > 0 || slices.Contains(l.Needs.Apptainer, program)
	})
}

// Condition returns a sentence for a plan that says when a fallback is sent. It returns "" for a fallback that
// only checks the hosts, and for other layers.
func (l *Layer) Condition() string {
	switch s := l.source.(type) {
	case *javaSource:
		return s.condition()
	case apptainerSource:
		return "if a host lacks Apptainer, send the conda package apptainer"
	case *librarySource:
		return s.condition()
	case qemuSource:
		return "if a host lacks QEMU, send it as a conda package"
	}
	return ""
}

// Programs with which a command may provide software itself.
var (
	// environmentChanger matches the commands that may change PATH or LD_LIBRARY_PATH.
	environmentChanger = lazyregexp.New(`^(module|ml|spack|source|\.|eval|conda|mamba|micromamba|sdk|apptainer|singularity)$`)
	// builder matches the programs that may build a program again.
	builder = lazyregexp.New(`^(g?make|cmake|ninja|meson|scons|bazel|cargo|go|rustc|(.*-)?(cc|c\+\+|gcc|g\+\+|gfortran|clang|clang\+\+|flang)(-[0-9.]+)?|mpi(cc|cxx|c\+\+|f90|f77|fort)|nvcc|nvfortran|hipcc|icx|icpx|ifx|icc|ifort)$`)
)

// calls reports whether the command may run a program whose base name satisfies match.
func (o *FallbackOptions) calls(match func(name string) bool) bool {
	for _, call := range o.Calls {
		for i, word := range call.Words {
			if word != "" && call.Starts(i) && match(filepath.Base(word)) {
				return true
			}
		}
	}
	return false
}
