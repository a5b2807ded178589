package workload

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/pythonhook"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// findSearchPaths finds the code that interpreters on this machine load from outside their environment. Workers
// get the directories that are sent with the job. It reports the other directories and files to the user.
func (r *resolver) findSearchPaths() error {
	j := r.job
	dir, err := filepath.Abs(j.Dir)
	if err != nil {
		return err
	}
	f := &pathFinder{
		job:       j,
		dir:       project.Real(dir),
		userEnv:   r.spec.userEnv(),
		programs:  r.calls.Programs(),
		inSession: r.target.Session != "" && !r.target.Remote,
		reports:   r.target.Remote && !r.target.SameLogin && !r.hasImage() && r.spec.Packages != software.None,
	}
	f.installed = sync.OnceValue(func() (lists []inventory.List) {
		for _, layer := range j.Packages.ToInstall() {
			lists = append(lists, inventory.Read(layer.Dirs...))
		}
		return lists
	})

	j.Interpreters = interpretersOf(j, f.dir, f.userEnv)
	for _, language := range searchpath.Languages() {
		if f.reports {
			f.reportStartup(&language)
		}
		if j.Packages.SetsSearchPath(language.Ecosystem) {
			continue
		}
		for _, name := range language.Paths {
			// A pool sends its own module search path, and an image has its own variables.
			f.sendPath(&language, name, !r.hasImage() && r.spec.Pool == nil)
		}
		if f.reports {
			f.reportUserDirs(&language)
		}
	}
	return nil
}

// A pathFinder is the state of [resolver.findSearchPaths].
type pathFinder struct {
	job       *Job
	dir       string                  // the directory in which the command would run on this machine
	userEnv   []string                // the variables of --env
	programs  []string                // the programs that the command starts
	installed func() []inventory.List // the packages that this machine has of each sent layer; slow on the first call
	inSession bool                    // the workers are on this machine, but have the variables of another terminal
	reports   bool                    // the user expects the software of this machine at other sites
}

// sendPath gives workers the search path in the named variable, with the directories that are sent replaced by the
// workers' copies. The value is that of --env. Without that flag it is the terminal's, if inherit is set.
func (f *pathFinder) sendPath(language *searchpath.Language, name string, inherit bool) {
	j := f.job
	value := valueOf(f.userEnv, name)
	isExplicit := slices.Contains(variableNames(j.Env), name)
	if !isExplicit && inherit {
		value = os.Getenv(name)
	}

	var entries []wire.SearchDir
	var sent, unsent []string
	isRewritten := onWindows && strings.Contains(value, ";") // each pilot joins the entries with its own separator
	for _, entry := range format.SplitPaths(value) {
		if filepath.Base(entry) == pythonhook.DirName { // this run was started by a worker
			continue
		}

		dir, pattern := f.locate(entry)
		at, isSent := f.workerPath(dir)
		isInstalled := f.inEnvironment(dir) // the activation of the environment adds it again
		isRelative := !format.IsAbs(entry) && !strings.HasPrefix(entry, "~")
		isOfSite := isExplicit && filepath.VolumeName(entry) == ""
		switch {
		case isSent && isRelative && disk.IsInside(f.root(), dir):
			entries = append(entries, wire.SearchDir{Variable: name, Dir: filepath.ToSlash(entry)})
		case isSent:
			entries = append(entries, wire.SearchDir{Variable: name, Dir: wire.DirMark + path.Join("/", at, pattern)})
			isRewritten = true
		case isOfSite:
			entries = append(entries, wire.SearchDir{Variable: name, Dir: filepath.ToSlash(entry)})
		default:
			isRewritten = isRewritten || isExplicit
			entries = append(entries, wire.SearchDir{Variable: name, Dir: filepath.Join(dir, pattern), Local: true})
		}
		switch {
		case isInstalled: // the packages supply this directory
		case isSent:
			sent = append(sent, dir)
		case isOfSite: // the site has its own directory at this path
		case entry != "" && searchpath.HasContent(dir):
			unsent = append(unsent, dir)
		}
	}

	differsAtWorker := len(sent) > 0 || isRewritten || f.inSession
	switch {
	case isExplicit && isRewritten:
		j.Env = append(slices.Clip(j.Env), name+"=")
		j.SearchPaths = append(j.SearchPaths, entries...)
	case !isExplicit && differsAtWorker:
		j.SearchPaths = append(j.SearchPaths, entries...)
	}
	if len(sent) > 0 && j.Project != nil { // any program may start the interpreter
		j.Project.Files.Require(sent)
	}
	if len(unsent) > 0 && f.reports && f.mayUse(language) {
		var shown []string
		for _, dir := range unsent {
			shown = append(shown, project.Shown(f.dir, dir))
		}
		text := fmt.Sprintf("workers at other sites do not get these directories of %s: %s", name, strings.Join(shown, ", "))
		advice := fmt.Sprintf("to send one, add --input %s; if the program does not need them, run %s", usershell.Quote(unsent[0]), usershell.Current().UnsetEnv(name))
		j.Warnings = append(j.Warnings, hint.Add(text, advice))
	}

	omitsLibraries := len(unsent) > 0 && name == searchpath.LibraryPath
	if omitsLibraries && f.reports && len(j.Packages.ToInstall()) > 0 {
		// Most programs load nothing from these directories, so this is not a warning.
		text := fmt.Sprintf("packages on this machine may load libraries from %s, which is in %s and is not sent", project.Shown(f.dir, unsent[0]), name)
		j.Remarks = append(j.Remarks, hint.Add(text, "if the program needs them, add --input "+usershell.Quote(unsent[0])))
	}
}

// locate returns the absolute path of an entry of a search path. If the entry ends in a pattern, such as Java's
// lib/* or R's library/%v, it returns that part separately.
func (f *pathFinder) locate(entry string) (dir, pattern string) {
	entry = filepath.ToSlash(entry)
	if i := strings.IndexAny(entry, "*%"); i >= 0 && !exists(entry) {
		start := strings.LastIndex(entry[:i], "/") + 1
		pattern = entry[start:]
		entry = entry[:start]
	}
	if rest, ok := strings.CutPrefix(entry, "~/"); ok {
		return inHome(rest), pattern
	}
	if format.IsAbs(entry) {
		return filepath.Clean(entry), pattern
	}
	return filepath.Join(f.dir, entry), pattern
}

// root returns the directory of which workers have a copy.
func (f *pathFinder) root() string {
	if p := f.job.Project; p != nil {
		return p.Root
	}
	return f.dir
}

// workerPath is like [Job.workerPath], but only for a directory that is sent with all its content. Of the home
// directory, for example, workers get only the files that the command names.
func (f *pathFinder) workerPath(dir string) (at string, ok bool) {
	j := f.job
	isInput := slices.ContainsFunc(j.Inputs, func(in Input) bool {
		src, _ := filepath.Abs(j.Path(in.Src)) // the current directory is known
		return !in.IsRemote() && disk.IsInside(project.Real(src), project.Real(dir))
	})
	linkOrDir := filepath.Join(project.Real(filepath.Dir(dir)), filepath.Base(dir))
	inProject := disk.IsInside(f.root(), linkOrDir) || disk.IsInside(f.root(), project.Real(dir))
	sendsProject := j.Project != nil && j.Project.Files.SendsAll()
	if !isInput && !(inProject && sendsProject) {
		return "", false
	}
	return j.workerPath(dir)
}

// inEnvironment reports whether a directory is part of the job's packages.
func (f *pathFinder) inEnvironment(dir string) bool {
	for _, layer := range f.job.Packages {
		if slices.ContainsFunc(layer.Dirs, func(top string) bool { return disk.IsInside(project.Real(top), project.Real(dir)) }) {
			return true
		}
	}
	return false
}

// mayUse reports whether the command starts the interpreter of a language, or the job's packages may include it.
func (f *pathFinder) mayUse(language *searchpath.Language) bool {
	isInterpreter := func(program string) bool {
		name := strings.TrimSuffix(filepath.Base(program), ".exe")
		return slices.Contains(language.Programs, strings.TrimRight(name, "0123456789."))
	}
	if slices.ContainsFunc(f.programs, isInterpreter) || f.packagesOf(language) != nil {
		return true
	}
	isList := func(l *software.Layer) bool { return l.Programs == software.LanguagePrograms && len(l.Dirs) == 0 }
	return language.Ecosystem == inventory.Python && slices.ContainsFunc(f.job.Packages, isList)
}

// packagesOf returns the packages of the sent environment in which the interpreter of a language would run on this
// machine, or nil if there is none.
func (f *pathFinder) packagesOf(language *searchpath.Language) inventory.List {
	for _, list := range slices.Backward(f.installed()) {
		if language.IsIn(list) {
			return list
		}
	}
	return nil
}

// reportUserDirs warns about the per-user package directories that a sent environment uses on this machine.
func (f *pathFinder) reportUserDirs(language *searchpath.Language) {
	const placeholder = "{version}"
	for _, d := range language.UserDirs {
		if len(matchUserFile(d, strings.ReplaceAll(d.Path, placeholder, "*"))) == 0 {
			continue // avoid reading the list of packages
		}
		list := f.packagesOf(language)
		version := language.CondaVersion(list)
		if list == nil || (version == "" && strings.Contains(d.Path, placeholder)) {
			continue
		}

		advice := "install the packages that the program needs in the environment"
		if name, value, ok := strings.Cut(d.Off, "="); ok {
			advice = fmt.Sprintf("run %s to ignore the directory here too, and %s", usershell.Current().SetEnv(name, value), advice)
		}
		for _, dir := range matchUserFile(d, strings.ReplaceAll(d.Path, placeholder, version)) {
			text := fmt.Sprintf("%s on this machine also loads packages from %s, which workers at other sites do not get", language.Name, project.Shown(f.dir, dir))
			f.job.Warnings = append(f.job.Warnings, hint.Add(text, advice))
		}
	}
}

// reportStartup names the start-up files and options that a sent environment uses on this machine. They are not
// sent, because they may hold tokens. Most of them do not affect a program, so this is not a warning.
func (f *pathFinder) reportStartup(language *searchpath.Language) {
	j := f.job
	var notes []string
	for _, s := range language.Startup {
		isReplaced := os.Getenv(s.Variable) == "" && exists(filepath.Join(f.dir, s.Base))
		if found := matchUserFile(s, s.Path); len(found) > 0 && !isReplaced && valueOf(j.Env, s.Variable) == "" {
			text := fmt.Sprintf("%s on this machine reads %s, which is not sent", language.Name, project.Shown(f.dir, found[0]))
			notes = append(notes, hint.Add(text, fmt.Sprintf("if the program needs some of its lines, put them into ./%s", s.Base)))
		}
	}
	for _, name := range language.Options {
		if os.Getenv(name) != "" && !slices.Contains(variableNames(j.Env), name) {
			text := fmt.Sprintf("%s on this machine uses %s, which is not sent", language.Name, name)
			notes = append(notes, hint.Add(text, "if the program needs it, add --env "+name))
		}
	}

	if len(notes) == 0 {
		return
	}
	if f.packagesOf(language) != nil || (len(j.Packages.ToInstall()) > 0 && f.mayUse(language)) {
		j.Remarks = append(j.Remarks, notes...)
	}
}

// matchUserFile returns the files and directories with content that match a pattern below the base of a per-user
// file. An empty pattern matches the base itself.
func matchUserFile(file searchpath.UserFile, pattern string) (found []string) {
	if name, _, _ := strings.Cut(file.Off, "="); os.Getenv(name) != "" {
		return nil
	}
	base := cmp.Or(os.Getenv(file.Variable), inHome(file.Base))
	names := []string{""}
	if pattern != "" {
		names, _ = fs.Glob(os.DirFS(base), pattern) // the pattern is valid
	}
	for _, name := range names {
		if match := filepath.Join(base, filepath.FromSlash(name)); searchpath.HasContent(match) {
			found = append(found, match)
		}
	}
	return found
}

// inHome returns the local path for a slash-separated path in the home directory, or "" without such a directory.
func inHome(name string) string {
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, filepath.FromSlash(name))
}
