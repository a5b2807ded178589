// Package literals finds the paths and the environment variables that are written in the program which a command starts.
//
// The program is the command, the scripts that it runs or sources, and the modules of the project that those import. A
// comment, a message and a script that nothing starts do not count. The package runs nothing, so it does not find a path
// that the program computes, reads from a data file, or has in compiled form.
//
// [Paths].Names has every path, whatever the program does with it. [Paths].Inputs has only those that it reads, because
// they select private files. For them, a [trace] follows the program with its arguments to the known calls that read files.
// An unknown call or directory selects nothing, unless it gets a setting with a name such as data_dir. The arguments of an
// unknown program are [Paths].Guesses.
package literals

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Program describes what a command starts.
type Program struct {
	Calls   command.Calls
	Line    string                 // see [command.Command.ShellLine]
	Scripts []string               // the local files that the command runs, sources or includes
	Module  string                 // a Python file that the workers import, as those of a pool do with the main script; may be empty
	Root    string                 // the project's directory, in which modules are found
	MayRead func(file string) bool // reports whether a file may be opened

	// IsResult reports whether an earlier run has written a file. A site may have chosen its text, so it names no input.
	// It may be nil.
	IsResult func(file string) bool

	// Env lists the assignments that the job adds to the user's variables.
	Env []string
	// TaskValues returns what a word of the command is in each task of a sweep, or nil if there are too many. TaskNumbers
	// lists the numbers of those tasks. Both are nil for any other job.
	TaskValues  func(word string) []string
	TaskNumbers []string
	// MoreWords lists the words that a sweep appends to the command.
	MoreWords []string

	// SamePath is set if workers see the project at Root, so that absolute paths lead to their copy.
	SamePath bool
}

// Paths is the result of [Find].
type Paths struct {
	// Names maps each relative path to the local file that has it, which is "" for the command itself. A name is clean,
	// has slashes, and has a * for each part that the program computes. A computed directory at its start is left out.
	Names map[string]string
	// Files is like Names for the files whose local paths are certain, such as imported modules.
	Files map[string]string
	// Sources lists the local paths of the files that were searched: the started scripts, and the modules that they import.
	Sources []string
	// Dirs lists the local directories to which the names may be relative: those in which the program runs, and those
	// of its files.
	Dirs []string
	// Inputs lists the paths that the program reads.
	Inputs []Input
	// Guesses lists the paths that a script gives to unknown programs. They may be outputs, or directories of which only a
	// part is read.
	Guesses []Input
	// OwnPaths lists the paths below the project that the program has in absolute form.
	OwnPaths []Input
	// Removed lists the paths that the program removes, except under a test whose result is not known. IsTree is set
	// for the removal of a directory with its content.
	Removed []Input
	// Stdin is the program's use of its standard input.
	Stdin StdinUse
	// Variables is like Names for the environment variables that the program reads.
	Variables map[string]string
	// Assigned has the variables that the program sets, perhaps before it reads them.
	Assigned map[string]bool
	// Appended has the base names of the files to which the program appends, and which it never truncates. They have the form
	// of Names.
	Appended []string
	// Places is the program's use of the project's place.
	Places Places
	// MayRenameDir is set if the program may rename an existing directory. Overlayfs in a user namespace always refuses that.
	MayRenameDir bool
}

// Limits of the search, whose files may be hostile.
const (
	maxSources = 500
	maxNames   = 20_000
	maxName    = 256 // bytes
)

// Find returns the paths that a program names.
func Find(p Program) Paths {
	s := &search{
		Program: p,
		found:   Paths{Names: make(map[string]string), Files: make(map[string]string)},
		isRead:  make(map[string]bool),
		modes:   make(map[string]fs.FileMode),

		extensions: make(map[string][]string),
		sources:    make(map[string]*sourceFile),
		isResult:   make(map[string]bool),
		variables:  variableUses{reads: make(map[string]string), assigned: make(map[string]bool)},
		writes:     make(fileWrites),
	}
	s.readShell(p.Line, "") // the calls have its paths
	s.addCalls(p.Calls, p.Scripts, "")
	s.addSource(p.Module, "", imported)
	s.traceProgram()
	s.addPlacesOfSettings()
	s.addPlacesOfMakefiles()
	s.found.Variables = s.variables.reads
	s.found.Assigned = s.variables.assigned
	s.found.Appended = s.writes.appended()
	return s.found
}

// addCalls adds the result of a command's analysis. The source is the file that has the command.
func (s *search) addCalls(calls command.Calls, scripts []string, source string) {
	for _, call := range calls {
		for _, dir := range call.Dirs {
			s.addDir(dir)
		}
		call.Script = cmp.Or(call.Script, source)
		s.addCall(&call)
	}
	for _, file := range scripts {
		s.addSource(file, source, started)
	}
}

// addLine adds a shell command line that a script runs.
func (s *search) addLine(line, source string) {
	if s.isRead[line] || len(s.isRead) >= maxSources {
		return
	}
	s.isRead[line] = true

	dir := s.Calls[0].Dirs[0]
	c, err := command.Read(dir, []string{"bash", "-c", line})
	if err != nil {
		return // the shell reports the error
	}
	c.MayRead = s.MayRead
	s.addShell(line, source)
	s.addCalls(c.CallsIn(dir), c.ScriptsIn(dir).Run, source)
}

// A search is the state of [Find].
type search struct {
	Program
	found  Paths
	isRead map[string]bool        // the source files and shell command lines that have been read
	modes  map[string]fs.FileMode // see [search.modeOf]

	sources    map[string]*sourceFile // see [search.textOf]
	extensions map[string][]string    // the compiled modules in some directories
	isResult   map[string]bool        // cache of IsResult

	variables variableUses
	writes    fileWrites
}

// A sourceFile is a script that has been read.
type sourceFile struct {
	text string

	// These are the results of [splitCode], once they are needed.
	code  string
	texts []literal
}

// textOf returns the text of a script that may be read. Each is read once.
func (s *search) textOf(file string) string {
	if s.sources[file] == nil && len(s.sources) >= 2*maxSources {
		return ""
	}
	if s.sources[file] == nil {
		s.sources[file] = &sourceFile{text: command.ScriptText(file)}
	}
	return s.sources[file].text
}

// splitFile is a cache for [splitCode]. The text is a result of [search.textOf].
func (s *search) splitFile(file, text string) (code string, texts []literal) {
	f := s.sources[file]
	if f == nil || text == "" {
		return "", nil
	}
	if f.code == "" {
		first, _, _ := strings.Cut(text, "\n")
		f.code, f.texts = splitCode(text, commentsOf(file, first))
	}
	return f.code, f.texts
}

// mayChooseInputs reports whether the paths in a source file count as inputs.
func (s *search) mayChooseInputs(source string) bool {
	if source == "" || s.IsResult == nil {
		return true
	}
	isResult, isKnown := s.isResult[source]
	if !isKnown {
		isResult = s.IsResult(source)
		s.isResult[source] = isResult
	}
	return !isResult
}

func (s *search) addDir(dir string) {
	if !slices.Contains(s.found.Dirs, dir) {
		s.found.Dirs = append(s.found.Dirs, dir)
	}
}

// add records a text of a source file, if it may be a relative path.
func (s *search) add(text, source string) {
	if file := s.inProject(text); file != "" && s.SamePath {
		s.addFile(file, source)
		if filepath.Ext(file) == ".sh" && !s.isRead[file] { // the calls do not follow an absolute path
			s.addSource(file, source, started)
		}
	}

	isOfHost := strings.HasPrefix(text, "~") || strings.Contains(text, "://")
	isProse := len(text) > maxName || strings.ContainsAny(text, " \t\n\x00")
	if isOfHost || isProse {
		return
	}

	// A text that starts with a slash may be appended to a directory.
	name := path.Clean(strings.TrimPrefix(strings.TrimPrefix(withWildcards(text), "*/"), "/"))
	isKnown := s.found.Names[name] != ""
	if name != "." && !isKnown && len(s.found.Names) < maxNames {
		s.found.Names[name] = source
	}
}

// inProject returns the local path of a text that is absolute or starts with "~/", or "" unless that is below Root.
func (s *search) inProject(text string) string {
	if rest, ok := strings.CutPrefix(text, "~/"); ok {
		home, _ := os.UserHomeDir() // without a home directory, the path is not absolute
		text = filepath.Join(home, rest)
	}
	if !filepath.IsAbs(text) || !disk.IsInside(s.Root, filepath.Clean(text)) {
		return ""
	}
	return filepath.Clean(text)
}

// addFile records a local file that the program reads.
func (s *search) addFile(file, source string) {
	if s.found.Files[file] == "" && len(s.found.Files) < maxNames {
		s.found.Files[file] = source
	}
}

// withWildcards replaces each field of a format string, such as {stage} or %s, by a *.
func withWildcards(text string) string {
	for {
		before, rest, hasOpen := strings.Cut(text, "{")
		_, after, hasClose := strings.Cut(rest, "}")
		if !hasOpen || !hasClose {
			break
		}
		text = strings.TrimSuffix(before, "$") + "*" + after
	}
	if !strings.Contains(text, "%") {
		return text
	}
	return printfField.ReplaceAllString(text, "*")
}

var printfField = lazyregexp.New(`%[\d.]*[sdifg]`)

// addCall adds the arguments of a call, and the code that it runs.
func (s *search) addCall(call *command.Call) {
	s.addArguments(call.Words, call.Script)
	if call.Plain {
		return
	}

	for i, word := range call.Words {
		rest := call.Words[i+1:]
		isOption := i > 0 && len(rest) > 0
		precedesCode := isOption && slices.Contains([]string{"-c", "-e", "-le"}, word)
		switch {
		case isOption && word == "-m":
			s.addModule(rest[0], s.importDirs(""), call.Script, started)
			s.addModule(rest[0]+".__main__", s.importDirs(""), call.Script, started)
			return
		case precedesCode && !isShell(call.Words[i-1]):
			code, texts := splitCode(rest[0], hashComments)
			s.addCode(code, texts, call.Script)
		case word == "dotenv/config":
			s.add(".env", call.Script)
		case call.Starts(i):
			s.addImplicit(call, filepath.Base(word), rest)
		}

		// The arguments after the program's own file are its data.
		file := call.File(word)
		if file != "" && (i == 0 || hasSourceName(file)) {
			s.addSource(file, call.Script, started)
			return
		}
	}
}

// addImplicit adds the files that the named program reads without being told to.
func (s *search) addImplicit(call *command.Call, name string, args []string) {
	switch name {
	case "R", "Rscript":
		if !slices.Contains(args, "--vanilla") && !slices.Contains(args, "--no-environ") {
			s.addFile(call.Path(".Renviron"), call.Script)
		}
	case "pipenv", "bun", "dotenv":
		s.add(".env", call.Script)
	case "snakemake":
		s.addSource(call.File("Snakefile"), call.Script, started)
		s.addSource(call.File("workflow/Snakefile"), call.Script, started)
	case "npm", "yarn", "pnpm":
		s.addPackageScripts(call.File("package.json"), args)
	}
}

// addPackageScripts adds those scripts of a package.json that the arguments of npm name. The path may be "".
func (s *search) addPackageScripts(file string, args []string) {
	var settings struct{ Scripts map[string]string }
	if file == "" || !s.MayRead(file) || json.Unmarshal([]byte(command.ScriptText(file)), &settings) != nil {
		return // npm reports the error
	}
	for _, name := range args {
		if line, ok := settings.Scripts[name]; ok {
			s.addLine(line, file)
		}
	}
}

// addArguments adds the words of a simple command, except those that name no input.
func (s *search) addArguments(words []string, source string) {
	switch filepath.Base(words[0]) {
	case "echo", "printf", "rm", "rmdir", "touch", "mkdir", "tee", "chmod", "module", "ml":
		return
	}

	for i, word := range words {
		isExcluded := strings.HasPrefix(word, "--exclude") || (i > 0 && words[i-1] == "--exclude")
		if !isExcluded {
			s.add(word[strings.LastIndexByte(word, '=')+1:], source)
		}
	}
}

// A role says how a source file is run.
type role int

const (
	started  role = iota
	imported      // Python skips the code under if __name__ == "__main__"
)

// addSource adds a local file that the source file loader loads, and the paths in it if it is a script. The file may
// be "".
func (s *search) addSource(file, loader string, role role) {
	if file == "" || s.isRead[file] || len(s.isRead) >= maxSources || !s.MayRead(file) {
		return
	}
	s.isRead[file] = true
	s.addFile(file, loader)
	if secret.HasName(filepath.ToSlash(file)) { // its values must not become a part of the job
		return
	}

	s.found.Sources = append(s.found.Sources, file)
	text := s.textOf(file)
	if role == imported {
		text, _, _ = strings.Cut(text, "\nif __name__ == ")
	}
	first, _, _ := strings.Cut(text, "\n")
	s.addDir(filepath.Dir(file))

	switch {
	case !isForShell(file, first):
		code, texts := s.splitFile(file, s.textOf(file))
		if len(text) < len(s.textOf(file)) {
			code, texts = splitCode(text, commentsOf(file, first))
		}
		s.addCode(code, texts, file)
	case !isMakefile(file): // the calls have the commands of its goals
		s.addShell(text, file)
	}
}

// isForShell reports whether a script with the given first line is probably in the language of sh.
func isForShell(file, firstLine string) bool {
	hasOtherInterpreter := strings.HasPrefix(firstLine, "#!") && !slices.ContainsFunc(strings.Fields(firstLine), isShell)
	return !hasOtherInterpreter && !hasSourceName(file)
}

// addSourceInProject is like addSource for a file that may not exist. Installed packages are not searched.
func (s *search) addSourceInProject(file, loader string, role role) {
	if disk.IsInside(s.Root, file) && s.modeOf(file).IsRegular() {
		s.addSource(file, loader, role)
	}
}

// modeOf returns the mode of a local file, or [fs.ModeIrregular] if there is none. Most modules import the same names,
// so the result is cached.
func (s *search) modeOf(file string) fs.FileMode {
	mode, ok := s.modes[file]
	if !ok {
		mode = fs.ModeIrregular
		if info, err := os.Stat(file); err == nil {
			mode = info.Mode()
		}
		s.modes[file] = mode
	}
	return mode
}

func isMakefile(file string) bool {
	return strings.HasSuffix(strings.ToLower(file), "makefile") || filepath.Ext(file) == ".mk"
}
