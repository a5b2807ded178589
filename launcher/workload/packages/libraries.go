package packages

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

// A librarySource holds the shared libraries of the command's compiled programs. Its fields are exported for
// gob.
type librarySource struct{ Libraries []library }

// A library is a shared library on this machine.
type library struct {
	Name  string // the name by which it is imported
	Path  string
	Own   bool   // see [wire.Binary]
	Stamp string // the result of [fileStamp] when the job was submitted
}

// findLibraries returns the fallback for the compiled programs that the command may start, or nil if there
// are none.
func (o *FallbackOptions) findLibraries() (source, *wire.Needs) {
	builds := o.calls(builder.MatchString)
	programs, assigned := o.compiledPrograms()
	libraryPath := strings.ReplaceAll(cmp.Or(assigned, command.InheritedPath), command.InheritedPath, o.LibraryPath)
	loader := native.NewLoader(o.Dir, libraryPath)
	named := len(programs)
	programs = o.addUnnamedPrograms(loader, programs)
	if len(programs) == 0 || o.Local && !slices.ContainsFunc(programs, o.dependsOnItsPlace) {
		return nil, nil
	}
	needs := &wire.Needs{Lenient: assigned != "" || o.calls(environmentChanger.MatchString)}
	for i, p := range programs {
		p.Optional = p.Optional || builds
		needs.Programs = append(needs.Programs, p.Binary)
		if i < named && p.Machine == runtime.GOARCH && needs.Features == nil && !o.Local {
			needs.Features = native.Features()
		}
	}
	found := loader.Resolve(programs)
	s := new(librarySource)
	for _, f := range found.Libraries {
		if builds && native.Contains(o.Root, f.Path) {
			continue // a copy from this machine would hide the library that the worker builds
		}
		if err := o.checkLibrary(f); err != nil {
			o.Warn(err.Error())
			continue
		}
		needs.Libraries = append(needs.Libraries, f.Binary)
		s.Libraries = append(s.Libraries, library{Name: f.Name, Path: f.Path, Own: f.Own, Stamp: fileStamp(f.Path)})
	}
	if needs.Validate() != nil || needs.Size() > wire.MaxProgram/2 {
		text := fmt.Sprintf("%s has too many shared libraries to send them, so workers use those of their host", programs[0].Name)
		o.Warn(hint.Add(text, "link the program with -static, or add --packages none to hide this warning"))
		return nil, nil
	}
	outside := slices.IndexFunc(s.Libraries, func(l library) bool { return l.Own && !native.Contains(o.Root, l.Path) })
	if outside >= 0 && assigned != "" && !strings.Contains(assigned, command.InheritedPath) {
		text := fmt.Sprintf("the command replaces LD_LIBRARY_PATH, so workers will not find the copy of %s that is sent", s.Libraries[outside].Path)
		o.Warn(hint.Add(text, "keep the old value: LD_LIBRARY_PATH=DIR:$LD_LIBRARY_PATH"))
	}
	if len(found.Conflicts) > 0 {
		text := fmt.Sprintf("the command's programs use different files for %s, but workers get the same file for all programs", strings.Join(found.Conflicts, ", "))
		o.Warn(hint.Add(text, "start each program with its own zorilla run"))
	}
	return s, needs
}

// Limits on all programs and libraries of a job, beyond which no program is added that the command does not name.
const (
	maxPrograms  = 64
	maxLibraries = 128
)

// addUnnamedPrograms appends to the command's programs the other programs that are sent and use a library of the
// user. A script may start them in ways that no analysis finds. It skips a program that needs another file than an
// earlier one for the same library name, as in a debug build beside a release build.
func (o *FallbackOptions) addUnnamedPrograms(loader *native.Loader, programs []*native.File) []*native.File {
	named := len(programs)
	conflicts := len(loader.Resolve(programs).Conflicts)
	isOwn := func(f *native.File) bool { return f.Own }

	var skipped []string
	for _, path := range o.Executables {
		f := o.compiledProgram(path)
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
		text := "workers do not get the shared libraries of " + someOf(skipped) + ", because the project has too many builds"
		o.Warn(hint.Add(text, "list the builds that this run does not use in .zorillaignore"))
	}
	return programs
}

// checkLibrary returns an error if a program of an untrusted project has chosen a library of the user. The system's
// libraries and those in the user's LD_LIBRARY_PATH are allowed.
func (o *FallbackOptions) checkLibrary(f *native.File) error {
	isOnPath := func(dir string) bool { return filepath.IsAbs(dir) && native.Contains(dir, f.Path) }
	if !f.Own || slices.ContainsFunc(filepath.SplitList(o.LibraryPath), isOnPath) {
		return nil
	}
	return o.Untrusted.Check(f.Path)
}

// compiledPrograms returns the ELF programs that the command names and that are sent to the workers. It
// also returns the first value that the command assigns to LD_LIBRARY_PATH for one of them; see [command.Call].
func (o *FallbackOptions) compiledPrograms() (programs []*native.File, libraryPath string) {
	for n, call := range o.Calls {
		for i, word := range call.Words {
			if n == 0 && i == 0 && o.Runtime == "command" {
				continue // the word names a program of the hosts
			}
			f := o.compiledProgram(call.File(word))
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
	return programs, libraryPath
}

// compiledProgram returns the ELF program at path, or nil if the file is of another kind or is not sent.
func (o *FallbackOptions) compiledProgram(path string) *native.File {
	info, err := os.Stat(path)
	if err != nil || info.Mode()&0o111 == 0 && runtime.GOOS != "windows" {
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
func (o *FallbackOptions) dependsOnItsPlace(p *native.File) bool {
	dirs := slices.Concat(p.RPath, p.RunPath, filepath.SplitList(o.LibraryPath))
	return len(p.Imports) > 0 && slices.ContainsFunc(dirs, func(dir string) bool { return dir != "" && !filepath.IsAbs(dir) })
}

// fileStamp returns a text that changes when the file at path does. It is empty if there is no such file.
func fileStamp(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%d %d", info.Size(), info.ModTime().UnixNano())
}

func (s *librarySource) label() string      { return "shared libraries" }
func (s *librarySource) programs() Programs { return NoPrograms }

// identify implements [source].
func (s *librarySource) identify(w io.Writer) error {
	fmt.Fprintf(w, "%#v", s.Libraries)
	return nil
}

// condition implements [Layer.Condition].
func (s *librarySource) condition() string {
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

// prepare implements [source].
func (s *librarySource) prepare(w *preparation) error {
	var size int64
	w.lacks = slices.Compact(w.lacks)
	for _, name := range w.lacks {
		i := slices.IndexFunc(s.Libraries, func(l library) bool { return l.Name == name })
		if i < 0 {
			return fmt.Errorf("the job has no library %.64q", name)
		}
		copied, err := w.copyLibrary(s.Libraries[i])
		if err != nil {
			return err
		}
		n, _ := sizeOf(copied) // finish reports an error
		size += n
		w.add(copied, install.LibraryDir+"/"+name)
	}
	if len(w.set.Files) == 0 {
		return errors.New("the request names no library")
	}
	w.recipe.Steps = []install.Step{{Argv: []string{"mv", install.LibraryDir, install.Tree}}}
	w.set.Note = fmt.Sprintf("sending shared libraries: %s (%s)", strings.Join(w.lacks, ", "), bytesize.Format(size))
	return nil
}

// copyLibrary copies a library into the cache, so that a later build does not affect a running job. It returns
// the path of the copy.
func (w *preparation) copyLibrary(l library) (string, error) {
	key := sha256.Sum256([]byte(l.Path + "\n" + l.Stamp))
	path := w.cache.join(filesName, hex.EncodeToString(key[:]))
	if _, err := os.Stat(path); err == nil {
		w.cache.touch(path)
		return path, nil
	}
	from, err := os.Open(l.Path)
	if err != nil {
		return "", err
	}
	defer from.Close()
	to, err := os.OpenFile(filepath.Join(w.dir, "library"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return "", err
	}
	_, err = to.ReadFrom(from)
	if err := errors.Join(err, to.Close()); err != nil {
		return "", err
	}
	if fileStamp(l.Path) != l.Stamp {
		return "", hint.Errorf(fmt.Errorf("%s has changed since the job was submitted", l.Path), "start the job again with zorilla rerun")
	}
	return path, os.Rename(to.Name(), path)
}
