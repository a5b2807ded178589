package workload

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// findProject decides which local files the workers get. It rewrites the paths in the command for
// the workers' directories.
func (r *resolver) findProject() error {
	j := r.job
	c := r.command
	if r.spec.Project == NoProject {
		program := literals.Program{Calls: r.calls, Root: r.startDir(), MayRead: r.boundary.MayRead}
		r.describeArguments(&program)
		r.read.Stdin = literals.Find(program).Stdin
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
		ReadsDir:    c.MayReadDirectory(),
		Command:     slices.Clone(c.Args),
		Own:         r.unsentPaths(),
		NoPackages:  r.spec.Packages == software.None,
		Image:       r.imagePaths(),
		BindTargets: bindTargets(binds),
		Untrusted:   r.boundary,
		Secrets:     j.Secrets,
		Remote:      r.target.Remote,
		SameLogin:   r.target.hasUsersFiles(),
		NamesHosts:  r.namesHosts(),
		Written:     r.redirected,
		Sites:       r.siteNames(),
		Inputs:      j.localInputs(),
		PlacedList:  j.PlacedList,
		InPlace:     j.InPlace,
		Out:         out,
		Waiting:     r.target.Waiting,
	})
	if err != nil {
		return err
	}

	calls := r.calls
	if len(j.JVM) > 0 {
		calls = append(slices.Clip(calls), command.Call{Words: append([]string{"java"}, j.JVM...), Dirs: []string{r.startDir()}})
	}

	root := p.Root
	provided := r.findSecretReads(p)
	p.Needs(r.read, r.inputPlaces(p), r.mayAddInputs())
	provided = append(provided, p.OutsideNeeds()...)
	if r.script != nil {
		reads := slices.DeleteFunc(slices.Concat(r.script.used.Reads, r.scriptSearchPaths()), func(file string) bool { return command.InVirtualEnvironment(j.Path(file)) })
		p.Script(append(reads, provided...), r.script.used.Writes)
	} else if len(provided) > 0 {
		p.Script(provided, nil)
	}
	if j.Sweep != nil && j.Sweep.Each() < 0 && j.Sweep.Columns() == nil {
		r.nameFilesOfFirstTask(p)
	}

	r.rewriteCommand(p, calls)
	r.sendJavaFilesOfScripts(p)

	if r.mayHaveEntrypoint() {
		if c.Site && filepath.IsLocal(c.App) { // to an entry point, the name may be that of a file or directory
			p.Args.AddTyped(c.App)
		}
		if len(j.Entrypoint) > 0 && strings.Contains(j.Entrypoint[0], "/") && exists(j.Path(j.Entrypoint[0])) {
			file, _ := filepath.Abs(j.Path(j.Entrypoint[0])) // the file exists, so the current directory does
			j.Entrypoint = slices.Concat([]string{p.Args.AddTyped(file)}, j.Entrypoint[1:])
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
	r.findToolDirs(calls)
	return r.decideProjectPath(p, root)
}

// sendJavaFilesOfScripts sends the files that the project's scripts and makefiles need in order to start Java. A start
// script gets its application, and any other script gets the jars and classes of the project's build.
func (r *resolver) sendJavaFilesOfScripts(p *project.Project) {
	for _, script := range r.calls.JavaScripts(r.job.Scripts.Run) {
		isOfProjectItself := filepath.Dir(filepath.Dir(script)) == p.Root
		switch {
		case !disk.IsInside(p.Root, script): // a typed script has brought its files, and any other is the host's own
		case command.ApplicationJars(script) != nil && !isOfProjectItself:
			p.Files.SendApplication(script)
		default:
			p.Files.SendBuiltJars()
		}
	}
}

// copyPrograms take arguments of the form HOST:PATH.
var copyPrograms = strings.Fields("scp sftp rsync rclone sshfs kubectl globus hdfs hadoop")

// namesHosts returns [project.Options].NamesHosts. A job script keeps the host's meaning of paths.
func (r *resolver) namesHosts() bool {
	isCopy := func(program string) bool { return slices.Contains(copyPrograms, filepath.Base(program)) }
	return r.script != nil || slices.ContainsFunc(r.calls.Programs(), isCopy)
}

// siteNames returns the names that mean a site before a colon.
func (r *resolver) siteNames() []string {
	names := slices.Sorted(maps.Keys(r.target.Data.Names))
	for _, site := range r.target.PackageSites {
		names = append(names, site.Name)
	}
	return names
}

// scriptSearchPaths returns the relative entries of the class, module and library paths in the job script.
func (r *resolver) scriptSearchPaths() (entries []string) {
	for _, call := range r.calls {
		for _, value := range call.SearchPaths(r.boundary.MayRead) {
			entries = append(entries, strings.Split(value, ":")...)
		}
	}
	return slices.DeleteFunc(entries, func(entry string) bool { return !filepath.IsLocal(entry) || strings.ContainsAny(entry, "~\x00") })
}

// rewriteCommand sends the files that the arguments and Java's options name, and replaces their paths.
func (r *resolver) rewriteCommand(p *project.Project, calls command.Calls) {
	j := r.job
	c := r.command
	var argFiles []string
	for _, call := range calls {
		if call.Script != "" {
			continue // the text of a script is not rewritten
		}
		for _, value := range call.SearchPaths(r.boundary.MayRead) {
			p.Args.AddSearchPath(value)
		}
		if _, files := call.JavaArgs(r.boundary.MayRead); call.Dirs[0] == r.startDir() {
			argFiles = append(argFiles, files...)
		}
	}

	// Register all paths first, because a word may contain a path that only a later word names. The lines of a list of
	// commands repeat most words.
	untyped := r.interpreterArgs()
	first := make(map[string]string, len(c.Lines))
	final := make(map[string]string, len(c.Lines))
	register := func(word string) string {
		if _, ok := first[word]; !ok {
			first[word] = r.workerWord(p, word, untyped)
		}
		return word
	}
	rewrite := func(word string) string {
		to, ok := final[word]
		switch {
		case ok:
			return to
		case first[word] == word && (j.Sweep == nil || !j.Sweep.HasPlaceholder(word)):
			to = p.Args.Rewrite(word)
		default:
			to = r.workerWord(p, word, untyped)
		}
		final[word] = to
		return to
	}

	c.Paths(register)
	for _, option := range j.JVM {
		register(option)
	}
	for _, file := range argFiles {
		r.rewriteArgFile(p, file)
	}

	c.PathsAndPrefixes(rewrite, func(dir string) string {
		p.Args.AddResults(dir)
		return p.Args.Rewrite(dir)
	})
	j.Args = c.Args
	for i, option := range j.JVM {
		j.JVM[i] = rewrite(option)
	}
}

// workerWord sends the files that a word of the command names, and returns its form on the workers. Untyped is the
// result of [resolver.interpreterArgs].
func (r *resolver) workerWord(p *project.Project, word string, untyped []string) string {
	j := r.job
	c := r.command
	isTyped := !slices.Contains(untyped, word) && (c.Lines == nil || slices.Contains(r.spec.Command, word))

	if j.Sweep != nil && j.Sweep.HasPlaceholder(word) {
		if !isTyped || strings.Contains(word, project.Placeholder) {
			return word
		}
		r.trustGrid(p, word)
		return r.addTemplate(p, word)
	}

	if c.Site && word == c.Script && word == j.Name {
		if to, ok := p.SystemScript(word); ok {
			return to
		}
	}

	sendsEnvironment := !r.hasImage() || r.spec.Packages != software.None
	isOfUntrustedScript := j.Untrusted && slices.Contains(untyped, word)
	if sendsEnvironment && !isOfUntrustedScript {
		if to, ok := c.CondaWord(word); ok {
			return to
		}
		if to, ok := r.environmentWord(word); ok {
			return to
		}
	}

	if isTyped {
		return p.Args.AddTyped(word)
	}
	return p.Args.Add(word)
}

// addTemplate is [resolver.workerWord] for a typed word that may have placeholders.
func (r *resolver) addTemplate(p *project.Project, word string) string {
	return r.job.Sweep.MapText(word, project.Placeholder, func(text string, used []*tasks.Param) string {
		return p.Args.AddTemplate(text, slices.ContainsFunc(used, r.hasSiteValues))
	})
}

// trustGrid extends the boundary by the paths that a typed word forms with the typed values of --grid.
func (r *resolver) trustGrid(p *project.Project, word string) {
	for _, param := range r.job.Sweep.Params {
		name := "{" + param.Name + "}"
		if !r.job.Untrusted || param.NamesFiles() || !strings.Contains(word, name) || r.hasListInProject(&param) {
			continue
		}
		for _, value := range param.Values {
			if strings.Contains(filepath.ToSlash(value), "/") || value == ".." {
				r.addTemplate(p, strings.ReplaceAll(word, name, value))
			}
		}
	}
}

// hasSiteValues reports whether all values of a parameter come from a site.
func (r *resolver) hasSiteValues(p *tasks.Param) bool {
	return p.NamesFiles() && !slices.ContainsFunc(p.Values, func(value string) bool { return !r.job.SiteValues.IsOfSite(p, value) })
}

// rewriteArgFile sends the files that one of Java's argument files names. If a path must change, workers get a copy of
// the file. Pilots replace no placeholders in files, so its paths are relative to the start directory.
func (r *resolver) rewriteArgFile(p *project.Project, file string) {
	top := path.Join(".", strings.Repeat("../", strings.Count(path.Join("x", p.Dir), "/")))
	text := command.MapArgFile(file, func(arg string) string {
		arg = wire.ExpandHostPaths(p.Args.Add(arg), func(h wire.HostPath) string { return top + "/" + h.Base })
		return strings.ReplaceAll(arg, wire.DirMark, top)
	})

	if text != nil {
		if r.job.ArgFiles == nil {
			r.job.ArgFiles = make(map[string][]byte)
		}
		r.job.ArgFiles[project.Real(file)] = text
	}
}

// findToolDirs sets Job.ToolDirs.
func (r *resolver) findToolDirs(calls command.Calls) {
	j := r.job
	for _, call := range calls {
		programs := call.Programs()
		if args, _ := call.JavaArgs(r.boundary.MayRead); slices.Contains(args, "-jar") {
			programs = slices.DeleteFunc(args, func(arg string) bool { return !command.IsJarName(arg) })
		}
		for _, program := range programs {
			dir := j.Project.ToolDir(program)
			if dir != "" && !slices.Contains(j.ToolDirs, dir) && len(j.ToolDirs) < maxMissingInputs {
				j.ToolDirs = append(j.ToolDirs, dir)
			}
		}
	}
}

// UnifyInputs gives one place to each file that both the command and --input name; see [project.Selection.Unify]. Call it
// after the arguments of all tasks have been added to the project.
func (j *Job) UnifyInputs() {
	var places []string
	for _, in := range j.Inputs {
		places = append(places, in.Dst)
	}

	j.Inputs = slices.Clone(j.Inputs)
	for i, in := range j.Inputs {
		if src, err := filepath.Abs(j.Path(in.Src)); err == nil && !in.IsRemote() {
			j.Inputs[i].Dst = j.Project.Files.Unify(src, in.Dst, slices.Concat(places[:i], places[i+1:]))
		}

		// Programs such as find and tar do not enter a link to a directory.
		if info, err := os.Stat(j.Path(in.Src)); err == nil && info.IsDir() && j.Inputs[i].Dst != in.Dst {
			text := fmt.Sprintf("the command names files in the input %s, so its other name on a worker, %s, is a symbolic link", format.Shown(in.Src), path.Base(in.Dst))
			j.Remarks = append(slices.Clip(j.Remarks), text)
		}
	}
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

	file = filepath.Clean(format.PathIn(r.job.Request.Spec.Dir, file))
	hasSameLayout := !r.target.Remote || filepath.Base(filepath.Dir(file)) == "bin" // Windows has Scripts instead
	switch {
	case !command.InVirtualEnvironment(file):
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
	j := r.job
	script := r.command.Script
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

// InputAdvice returns a message with the one hint that most probably repairs a program which has failed for lack of a
// file. It returns "" if there is no sign of that. Output is the end of the program's error output.
func (j *Job) InputAdvice(output []byte) string {
	var flags []string
	for _, in := range j.missingInputs(output) {
		flags = append(flags, "--input "+usershell.Quote(in.String()))
	}
	if len(flags) > 0 {
		return hint.Add("the program's error output names files that were not sent", "add "+strings.Join(flags, " "))
	}

	// The shell's message names the cause if a program is missing.
	text := strings.TrimSpace(string(output))
	if format.ProgramNotFound(text[strings.LastIndexByte(text, '\n')+1:]) != "" {
		return ""
	}

	for _, dir := range j.ToolDirs {
		flags = append(flags, "--input "+usershell.Quote(dir))
	}
	if len(flags) > 0 {
		return hint.Add("the program is outside the project, and was sent without the rest of its directory", "if it needs those files, add "+strings.Join(flags, " "))
	}
	return ""
}

// maxMissingInputs limits the result of [Job.missingInputs].
const maxMissingInputs = 5

// javaFrame matches the source file in a line of Java's stack trace. The program does not read that file.
var javaFrame = lazyregexp.New(`\(\w+\.java:\d+\)`)

// missingInputs searches the error output of a failed program for the names of local files that were
// not sent. It returns the inputs that would send them.
func (j *Job) missingInputs(output []byte) (missing []Input) {
	words := strings.FieldsFunc(javaFrame.ReplaceAllString(string(output), ""), func(r rune) bool { return strings.ContainsRune(" \t\r\n\"'`:;,()[]<>=‘’", r) })
	for _, word := range words {
		// Python names a module without its extension.
		for _, name := range []string{word, word + ".py"} {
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
