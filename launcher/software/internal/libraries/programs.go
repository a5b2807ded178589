// Package libraries finds the shared libraries that compiled programs and modules need, and sends those that a
// host lacks. It does the same for the distribution's programs that a command starts; see [Installed].
package libraries

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

// A Source holds the shared libraries of the command's compiled programs. Its fields are exported for
// gob.
type Source struct {
	Libraries []Library

	conflict error // see [Source.Err]
}

// Err returns an error if workers would run one of the command's programs with the library of another.
func (s *Source) Err() error { return s.conflict }

// Supplies implements [source.Supplier].
func (s *Source) Supplies() (paths []string) {
	for _, library := range s.Libraries {
		if library.Own {
			paths = append(paths, library.Path)
		}
	}
	return paths
}

// A Library is a shared library on this machine.
type Library struct {
	Name  string // the name by which it is imported
	Path  string
	Own   bool   // see [wire.Binary]
	Stamp string // the result of [localfs.Stamp] when the job was submitted
}

// Find returns the fallback for the compiled programs that the command may start, or nil if there
// are none.
func Find(o *source.FallbackOptions) (source.Source, *wire.Needs) {
	builds := o.MayRun(builder.MatchString)
	programs, assigned := compiledPrograms(o)
	libraryPath := strings.ReplaceAll(cmp.Or(assigned, command.InheritedPath), command.InheritedPath, o.LibraryPath)
	loader := native.NewLoader(o.Dir, libraryPath)
	limit(loader, o.Untrusted, filepath.SplitList(o.LibraryPath), o.Warn)

	named := len(programs)
	programs = addUnnamedPrograms(o, loader, programs)
	if len(programs) == 0 || (o.Local && !slices.ContainsFunc(programs, func(p *native.File) bool { return dependsOnItsPlace(o, p) })) {
		return nil, nil
	}

	needs := &wire.Needs{Lenient: assigned != "" || o.MayRun(source.EnvironmentChanger.MatchString)}
	for i, p := range programs {
		p.Optional = p.Optional || builds
		needs.Programs = append(needs.Programs, p.Binary)
		namedAndNative := i < named && p.Machine == runtime.GOARCH
		if namedAndNative && needs.Features == nil && !o.Local {
			needs.Features = native.Features()
		}
	}

	found := loader.Resolve(programs)
	s := new(Source)
	for _, f := range found.Libraries {
		if builds && native.Contains(o.Root, f.Path) {
			continue // a copy from this machine would hide the library that the worker builds
		}
		needs.Libraries = append(needs.Libraries, f.Binary)
		s.Libraries = append(s.Libraries, libraryOf(f))
	}

	if needs.Validate() != nil || needs.Size() > wire.MaxProgram/2 {
		text := fmt.Sprintf("%s has too many shared libraries to send them, so workers use those of their host", programs[0].Name)
		o.Warn(hint.Add(text, "link the program with -static, or add --packages none to hide this warning"))
		return nil, nil
	}

	outside := slices.IndexFunc(s.Libraries, func(l Library) bool { return l.Own && !native.Contains(o.Root, l.Path) })
	if outside >= 0 && assigned != "" && !strings.Contains(assigned, command.InheritedPath) {
		text := fmt.Sprintf("the command replaces LD_LIBRARY_PATH, so workers will not find the copy of %s that is sent", s.Libraries[outside].Path)
		o.Warn(hint.Add(text, "keep the old value: LD_LIBRARY_PATH=DIR:$LD_LIBRARY_PATH"))
	}
	if len(found.Conflicts) > 0 {
		text := fmt.Sprintf("the command's programs use different files for %s, but workers get the same file for all programs", strings.Join(found.Conflicts, ", "))
		const advice = "start each program with its own zorilla run, or send the libraries with --input and add --packages none"
		if !builds && hasDifferentBuilds(o.Root, loader, programs) {
			s.conflict = hint.Errorf(errors.New(text), advice)
		} else {
			o.Warn(hint.Add(text, advice))
		}
	}
	return s, needs
}

// hasDifferentBuilds reports whether the programs load libraries of the project that have the same name and different
// content.
func hasDifferentBuilds(root string, loader *native.Loader, programs []*native.File) bool {
	first := make(map[string]string)
	for _, program := range programs {
		for _, f := range loader.Resolve([]*native.File{program}).Libraries {
			if !native.Contains(root, f.Path) {
				continue
			}
			first[f.Name] = cmp.Or(first[f.Name], f.Path)
			if first[f.Name] != f.Path && !sameContent(first[f.Name], f.Path) {
				return true
			}
		}
	}
	return false
}

// sameContent reports whether two files are equal. A file that cannot be read counts as empty.
func sameContent(a, b string) bool {
	x, _ := os.ReadFile(a)
	y, _ := os.ReadFile(b)
	return bytes.Equal(x, y)
}

// Limits on all programs and libraries of a job, beyond which no program is added that the command does not name.
const (
	maxPrograms  = 64
	maxLibraries = 128
)

// addUnnamedPrograms appends to the command's programs the other programs that are sent and use a library of the
// user. A script may start them in ways that no analysis finds. It skips a program that needs another file than an
// earlier one for the same library name, as in a debug build beside a release build.
func addUnnamedPrograms(o *source.FallbackOptions, loader *native.Loader, programs []*native.File) []*native.File {
	named := len(programs)
	conflicts := len(loader.Resolve(programs).Conflicts)
	isOwn := func(f *native.File) bool { return f.Own }

	var skipped []string
	for _, path := range o.Executables {
		f := compiledProgram(o, path)
		isKnown := func(other *native.File) bool { return other.Name == f.Name }
		if f == nil || f.Loader == "" || slices.ContainsFunc(programs, isKnown) {
			continue
		}
		if !slices.ContainsFunc(loader.Resolve([]*native.File{f}).Libraries, isOwn) {
			continue
		}

		f.Optional = true
		more := append(slices.Clip(programs), f)
		found := loader.Resolve(more)
		if len(found.Conflicts) > conflicts || len(more) > maxPrograms || len(found.Libraries) > maxLibraries {
			skipped = append(skipped, f.Name)
			continue
		}
		programs = more
	}

	if len(skipped) > 0 && named == 0 {
		text := "workers do not get the shared libraries of " + format.SomeOf(skipped) + ", because the project has too many builds"
		o.Warn(hint.Add(text, "list the builds that this run does not use in .zorillaignore"))
	}
	return programs
}

// limit hides the user's libraries from the loader of an untrusted project, except those in the directories allowed.
// It warns once about each library that the loader would have found.
func limit(loader *native.Loader, b project.Boundary, allowed []string, warn func(string)) {
	allowed = slices.Concat(loader.SystemDirs, allowed)
	warned := make(map[string]bool)

	loader.Visible = func(path string) bool {
		err := b.Check(path)
		if err == nil || slices.ContainsFunc(allowed, func(dir string) bool { return filepath.IsAbs(dir) && native.Contains(dir, path) }) {
			return true
		}
		if !warned[path] && localfs.IsFile(path) {
			warned[path] = true
			warn(err.Error())
		}
		return false
	}
}

// compiledPrograms returns the ELF programs that the command names and that are sent to the workers. It
// also returns the first value that the command assigns to LD_LIBRARY_PATH for one of them; see [command.Call].
func compiledPrograms(o *source.FallbackOptions) (programs []*native.File, libraryPath string) {
	for n, call := range o.Calls {
		for i, word := range call.Words {
			if n == 0 && i == 0 && o.Runtime == "command" {
				continue // the word names a program of the hosts
			}
			f := compiledProgram(o, o.File(call, word))
			if f == nil {
				continue
			}
			libraryPath = cmp.Or(libraryPath, call.LibraryPath)
			f.Optional = call.Conditional || !call.Starts(i)
			known := slices.IndexFunc(programs, func(other *native.File) bool { return other.Name == f.Name })
			if known >= 0 {
				programs[known].Optional = programs[known].Optional && f.Optional
			} else if len(programs) < wire.MaxBinaries {
				programs = append(programs, f)
			}
		}
	}

	for _, path := range o.InputPrograms {
		f := compiledProgram(o, path)
		isKnown := func(other *native.File) bool { return other.Name == f.Name }
		if f != nil && !slices.ContainsFunc(programs, isKnown) && len(programs) < wire.MaxBinaries {
			f.Optional = filepath.Base(path) != o.Calls[0].Words[0]
			programs = append(programs, f)
		}
	}
	return programs, libraryPath
}

// compiledProgram returns the ELF program at path, or nil if the file is of another kind or is not sent.
func compiledProgram(o *source.FallbackOptions, path string) *native.File {
	info, err := os.Stat(path)
	if err != nil || (info.Mode()&0o111 == 0 && runtime.GOOS != "windows") {
		return nil
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil
	}
	f, err := native.Read(real)
	if err != nil || f.Machine == "" {
		return nil
	}
	name, sent := o.WorkerPath(path)
	if !sent {
		return nil
	}
	f.Name = name
	return f
}

// dependsOnItsPlace reports whether a program searches for libraries relative to its own directory or to the
// current one. The copy in a worker's directory may not find those libraries, even on this machine.
func dependsOnItsPlace(o *source.FallbackOptions, p *native.File) bool {
	dirs := slices.Concat(p.RPath, p.RunPath, filepath.SplitList(o.LibraryPath))
	return len(p.Imports) > 0 && slices.ContainsFunc(dirs, func(dir string) bool { return dir != "" && !filepath.IsAbs(dir) })
}

func (s *Source) Label() string { return "shared libraries" }

func (s *Source) Programs() source.Programs { return source.NoPrograms }

// Identify implements [source.Source].
func (s *Source) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%#v", s.Libraries)
	return nil
}

// Condition implements [source.Fallback].
func (s *Source) Condition() string {
	var own, system, clauses []string
	for _, l := range s.Libraries {
		if l.Own {
			own = append(own, l.Name)
		} else {
			system = append(system, l.Name)
		}
	}
	if len(own) > 0 {
		clauses = append(clauses, "give each host your own "+strings.Join(own, ", "))
	}
	if len(system) > 0 {
		clauses = append(clauses, fmt.Sprintf("if a host lacks %s, send it from this machine", strings.Join(system, " or ")))
	}
	return strings.Join(clauses, "; ")
}

// Plan implements [source.Source].
func (s *Source) Plan(w *source.Plan) error {
	names := slices.Compact(slices.Clone(w.Lacks))
	if len(names) == 0 {
		return errors.New("the request names no library")
	}

	var size int64
	for _, name := range names {
		i := indexOf(s.Libraries, name)
		if i < 0 {
			return fmt.Errorf("the job has no library %.64q", name)
		}
		size += addCopy(w, s.Libraries[i], install.LibraryDir+"/"+name)
	}

	w.AddSteps(install.Step{Argv: []string{"mv", install.LibraryDir, install.Tree}})
	w.Set.Note = fmt.Sprintf("sending shared libraries: %s (%s)", strings.Join(names, ", "), bytesize.Format(size))
	return nil
}

// indexOf returns the position of the named file in list, or -1.
func indexOf(list []Library, name string) int {
	return slices.IndexFunc(list, func(l Library) bool { return l.Name == name })
}

// addCopy adds a file to the set as dst, and returns its size.
func addCopy(w *source.Plan, l Library, dst string) int64 {
	size, _ := localfs.Size(l.Path) // the copy reports an error
	w.Later(source.Size{Bytes: size}, func() error {
		copied, err := copyLibrary(w.Cache, l)
		w.Add(copied, dst)
		return err
	})
	return size
}

// copyLibrary copies a library into the cache, so that a later build does not affect a running job. It returns
// the path of the copy.
func copyLibrary(c *cache.Cache, l Library) (string, error) {
	name := localfs.Sum([]byte(l.Path + "\n" + l.Stamp))
	if path := c.Join(cache.Files, name); c.Use(path) {
		return path, nil
	}

	from, err := os.Open(l.Path)
	if err != nil {
		return "", err
	}
	defer from.Close()

	return c.Put(name, func(to io.Writer) error {
		_, err := io.Copy(to, from)
		if localfs.Stamp(l.Path) != l.Stamp {
			return hint.Errorf(fmt.Errorf("%s has changed since the job was submitted", l.Path), "start the job again with zorilla rerun")
		}
		return err
	})
}

// builder matches the programs that may build a program again.
var builder = lazyregexp.New(`^(g?make|cmake|ninja|meson|scons|bazel|cargo|go|rustc|(.*-)?(cc|c\+\+|gcc|g\+\+|gfortran|clang|clang\+\+|flang)(-[0-9.]+)?|mpi(cc|cxx|c\+\+|f90|f77|fort)|nvcc|nvfortran|hipcc|icx|icpx|ifx|icc|ifort)$`)
