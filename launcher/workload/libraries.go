package workload

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A librarySurvey finds the project's shared libraries that programs locate by an absolute path of this machine, and
// that no layer supplies. These are the libraries that are opened with dlopen, and those that the command may
// rebuild. At a site that path is missing, or has an older build.
type librarySurvey struct {
	job      *Job
	start    string   // the local directory in which the command runs
	found    []string // local paths of the libraries
	hasRPath bool     // a program has an RPATH, which takes precedence over LD_LIBRARY_PATH
}

// warnOfLibraries names the libraries that a [librarySurvey] finds for a library path and for the executables that
// are sent.
func warnOfLibraries(j *Job, calls []command.Call, libraryPath string, executables []string) {
	if slices.ContainsFunc(calls, func(c command.Call) bool { return c.LibraryPath != "" }) {
		return // the command chooses its libraries
	}

	s := &librarySurvey{job: j, start: calls[0].Dirs[0]}
	s.add(s.unsupplied(filepath.SplitList(libraryPath)), false)
	for _, path := range executables {
		s.addProgram(path)
	}
	if len(s.found) > 0 {
		text := "workers may load an older build of " + project.Shown(s.start, s.found[0]) + ", or none, because it is found by an absolute path"
		j.Warnings = append(j.Warnings, hint.Add(text, s.advice()))
	}
}

// addProgram adds the libraries that the file at path finds through its RPATH or RUNPATH.
func (s *librarySurvey) addProgram(path string) {
	f, err := native.Read(path)
	if err != nil {
		return
	}

	files := s.unsupplied(slices.Concat(f.RPath, f.RunPath))
	if len(files) > 0 && !native.OpensLibraries(path) {
		files = slices.DeleteFunc(files, func(file string) bool {
			return !slices.ContainsFunc(f.Imports, func(im wire.Import) bool { return im.Name == filepath.Base(file) })
		})
	}
	s.add(files, len(f.RPath) > 0)
}

// add records libraries, unless --env makes workers find their own copies first.
func (s *librarySurvey) add(files []string, byRPath bool) {
	given := filepath.SplitList(valueOf(s.job.Env, "LD_LIBRARY_PATH"))
	for _, file := range files {
		isRelativeDir := func(dir string) bool { return filepath.Join(s.start, dir) == filepath.Dir(file) }
		if !slices.Contains(s.found, file) && (byRPath || !slices.ContainsFunc(given, isRelativeDir)) {
			s.found = append(s.found, file)
			s.hasRPath = s.hasRPath || byRPath
		}
	}
}

// unsupplied returns the libraries that no layer supplies, in those of dirs that are absolute paths in the project.
func (s *librarySurvey) unsupplied(dirs []string) (files []string) {
	for _, dir := range dirs {
		if !filepath.IsAbs(dir) || !disk.IsInside(s.job.Project.Root, project.Real(dir)) {
			continue
		}
		entries, _ := os.ReadDir(dir) // the loader skips an unreadable directory too
		for _, e := range entries {
			file := filepath.Join(project.Real(dir), e.Name())
			if strings.Contains(e.Name()+".", ".so.") && !s.isSupplied(file) {
				files = append(files, file)
			}
		}
	}
	return files
}

// isSupplied reports whether a layer has the library at file, under any of its names.
func (s *librarySurvey) isSupplied(file string) bool {
	isSame := func(b wire.Binary) bool {
		return project.Real(filepath.Join(filepath.Dir(file), b.Name)) == project.Real(file)
	}
	for _, layer := range s.job.Packages {
		inLayer := slices.ContainsFunc(layer.Dirs, func(top string) bool { return disk.IsInside(project.Real(top), file) })
		if inLayer || (layer.Needs != nil && slices.ContainsFunc(layer.Needs.Libraries, isSame)) {
			return true
		}
	}
	return false
}

// advice returns the hint that makes workers load their own copies of the libraries.
func (s *librarySurvey) advice() string {
	current, _ := filepath.Abs(s.job.Path(".")) // the project was found from there
	var flags, dirs []string
	names := make(map[string]bool)
	for _, file := range s.found {
		input, _ := filepath.Rel(project.Real(current), file) // all these paths are absolute
		dir, _ := filepath.Rel(s.start, filepath.Dir(file))
		flags = append(flags, "--input "+usershell.Quote(input))
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
		names[filepath.Base(file)] = true
	}

	if s.hasRPath || len(names) < len(s.found) { // one search path cannot serve two builds
		return "link with a path that is relative to the program, as in -Wl,-rpath,'$ORIGIN/../lib'"
	}
	return "to send your own build, add " + strings.Join(flags, " ") + " --env LD_LIBRARY_PATH=" + usershell.Quote(strings.Join(dirs, ":"))
}
