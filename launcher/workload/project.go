package workload

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// findProject decides which local files the workers get. It rewrites the paths in the command for
// the workers' directories.
func (r *resolver) findProject() error {
	j, c := r.job, r.command
	if r.spec.Project == NoProject {
		r.sendScriptAlone()
		return nil
	}

	binds := r.spec.Binds
	if r.script != nil {
		binds = slices.Concat(binds, r.script.Binds)
	}

	out := ""
	if j.Out != "" {
		out = r.physical(j.Out)
	}

	p, err := project.New(project.Options{
		WorkDir:     j.Dir,
		Dir:         r.spec.Project,
		Script:      c.Reads,
		Command:     slices.Clone(c.Args),
		Own:         r.unsentPaths(),
		NoPackages:  r.spec.Packages == software.None,
		Image:       r.imagePaths(),
		BindTargets: bindTargets(binds),
		Untrusted:   r.boundary,
		Remote:      r.target.Remote,
		Written:     r.redirected,
		PlacedList:  j.PlacedList,
		InPlace:     j.InPlace,
		Out:         out,
	})
	if err != nil {
		return err
	}

	if r.script != nil {
		reads := slices.DeleteFunc(slices.Clone(r.script.used.Reads), func(file string) bool { return command.InVirtualEnvironment(j.Path(file)) })
		p.Script(reads, r.script.used.Writes)
	}
	if j.Sweep != nil && j.Sweep.Each() < 0 && j.Sweep.Columns() == nil {
		r.nameFilesOfFirstTask(p)
	}

	untrustedArgs, err := r.interpreterArgs()
	if err != nil {
		return err
	}

	added := make(map[string]string)
	addArg := func(word string) string {
		to, ok := added[word]
		if !ok {
			to = p.Args.Add(word)
			added[word] = to
		} else if to == word {
			to = p.Args.Rewrite(word)
		}
		return to
	}

	workerWord := func(word string) string {
		if _, ok := added[word]; ok { // the lines of a list of commands repeat most words
			return addArg(word)
		}
		if slices.Contains(untrustedArgs, word) {
			return word
		}
		if j.Sweep != nil && j.Sweep.HasPlaceholder(word) {
			return word // the argument differs from task to task
		}
		if r.hasImage() && r.spec.Packages == software.None {
			return addArg(word) // no environment of this machine is sent
		}
		if to, ok := c.CondaWord(word); ok {
			return to
		}
		if to, ok := r.environmentWord(word); ok {
			return to
		}
		return addArg(word)
	}

	workerWord = r.confineLines(workerWord)

	if c.Site && c.Script != "" && c.Script == j.Name {
		if to, ok := p.SystemScript(c.Script); ok {
			added[c.Script] = to
		}
	}

	// Register all paths first, because a word may contain a path that only a later word names.
	c.Paths(func(word string) string {
		workerWord(word)
		return word
	})
	c.PathsAndPrefixes(workerWord, func(dir string) string {
		p.Args.AddResults(dir)
		return p.Args.Rewrite(dir)
	})
	j.Args = c.Args

	if r.mayHaveEntrypoint() {
		if c.Site && filepath.IsLocal(c.App) { // to an entry point, the name may be that of a file or directory
			p.Args.Add(c.App)
		}
		if len(j.Entrypoint) > 0 && strings.Contains(j.Entrypoint[0], "/") && exists(j.Path(j.Entrypoint[0])) {
			file, _ := filepath.Abs(j.Path(j.Entrypoint[0])) // the file exists, so the current directory does
			j.Entrypoint = slices.Concat([]string{p.Args.Add(file)}, j.Entrypoint[1:])
		}
	}
	r.warnOfUnsentPaths(p)

	program := j.App
	if c.Site {
		program = ""
	}
	if err := p.Program(program); err != nil {
		return err
	}

	for i, in := range j.Inputs {
		j.Inputs[i].Dst = p.Files.Input(in.Src, in.Dst)
	}
	j.Project = p
	return nil
}

// physical returns the absolute path without links of a path that the user has typed.
func (r *resolver) physical(name string) string {
	file, _ := filepath.Abs(r.job.Path(name)) // [project.New] reports a missing current directory
	return project.Real(file)
}

// placedList returns the record of the results that earlier runs have put in the job's project. A job of sbatch has
// none: it gets ignored files anyway, and each of many such jobs would rewrite the whole record.
func (r *resolver) placedList() project.PlacedList {
	if r.target.PlacedDir == "" || r.spec.Batch != nil {
		return project.PlacedList{}
	}
	start := "."
	if r.spec.Project != "" && r.spec.Project != NoProject {
		start = r.spec.Project
	}
	return project.PlacedList{Store: r.target.PlacedDir, Start: r.physical(start)}
}

// environmentWord returns the replacement for a word of the command that names a program in a virtual environment.
// Such a program is not sent as a file, because it works only with the rest of its environment. Ok is false for
// any other word.
func (r *resolver) environmentWord(word string) (to string, ok bool) {
	file := word
	if rest, found := strings.CutPrefix(word, "~/"); found {
		home, _ := os.UserHomeDir() // without a home directory, the file does not exist
		file = filepath.Join(home, rest)
	}

	file, err := filepath.Abs(r.job.Path(file))
	hasSameLayout := !r.target.Remote || filepath.Base(filepath.Dir(file)) == "bin" // Windows has Scripts instead
	switch {
	case err != nil || !command.InVirtualEnvironment(file):
		return "", false
	case hasSameLayout && filepath.IsLocal(word) && file == filepath.Join(r.job.Request.Spec.Dir, word) && r.spec.Packages == "":
		return word, true // each worker has a link to its environment at the same path
	case hasSameLayout && (!r.target.Remote || r.spec.Packages == software.None):
		return file, true
	case filepath.Base(file) == "activate":
		return "/dev/null", true // the worker's environment is already active
	}
	return command.SiteName(file), true
}

// nameFilesOfFirstTask registers the relative paths among the first task's arguments with p. If one names
// a local file, the project directory is sent.
func (r *resolver) nameFilesOfFirstTask(p *project.Project) {
	words := r.job.Sweep.Command(r.spec.Command).Args(0)
	first, err := command.Read(r.job.Dir, words)
	if err != nil {
		return // the task will fail and report the error
	}
	first.Paths(func(word string) string {
		if filepath.IsLocal(word) {
			p.Args.Add(word)
		}
		return word
	})
}

// sendScriptAlone makes the script of an interpreter an input, for a job without a project.
func (r *resolver) sendScriptAlone() {
	j, script := r.job, r.command.Script
	i := slices.Index(j.Args, script)
	isScript := func(in Input) bool { return in.Src == script }
	isInArgs := script != "" && i >= 0
	if !r.command.Site || !isInArgs || slices.ContainsFunc(j.Inputs, isScript) {
		return
	}

	if !filepath.IsLocal(script) {
		j.Args[i] = filepath.Base(script)
	}
	j.Inputs = append(j.Inputs, Input{Src: script, Dst: path.Clean(filepath.ToSlash(j.Args[i]))})
}

// maxMissingInputs limits the result of [Job.MissingInputs].
const maxMissingInputs = 5

// MissingInputs searches the error output of a failed program for the names of local files that were
// not sent. It returns the inputs that would send them.
func (j *Job) MissingInputs(output []byte) (missing []Input) {
	words := bytes.FieldsFunc(output, func(r rune) bool { return strings.ContainsRune(" \t\r\n\"'`:;,()[]<>=‘’", r) })
	for _, word := range words {
		// Python names a module without its extension.
		for _, name := range []string{string(word), string(word) + ".py"} {
			in, ok := j.missingInput(filepath.Clean(name))
			if ok && !slices.Contains(missing, in) && len(missing) < maxMissingInputs {
				missing = append(missing, in)
			}
		}
	}
	return missing
}

// missingInput returns the input that sends a file, if the file exists and was not sent.
func (j *Job) missingInput(name string) (Input, bool) {
	contains := func(in Input) bool { return disk.IsInside(in.Src, name) }
	isBelow := filepath.IsLocal(name) && name != "."
	isGit := slices.Contains(strings.Split(filepath.ToSlash(name), "/"), ".git")
	if !isBelow || isGit || name == filepath.Clean(j.App) || slices.ContainsFunc(j.Inputs, contains) {
		return Input{}, false
	}

	in := Input{Src: name}
	if j.Project != nil {
		return in, j.Project.Contents.WasOmitted(name)
	}
	if name != filepath.Base(name) {
		in.Dst = filepath.ToSlash(name)
	}
	return in, exists(j.Path(name))
}
