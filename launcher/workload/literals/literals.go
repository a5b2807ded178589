// Package literals finds the paths that are written in the program which a command starts.
//
// The program is the command, the scripts that it runs or sources, and the modules of the project that those import. A
// comment, a message and a script that nothing starts do not count. The package runs nothing, so it does not find a path
// that the program computes, reads from another file, or has in compiled form.
package literals

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Program describes what a command starts.
type Program struct {
	Calls   command.Calls
	Scripts []string               // the local files that the command runs, sources or includes
	Root    string                 // the project's directory, in which modules are found
	MayRead func(file string) bool // reports whether a file may be opened
}

// Paths is the result of [Find].
type Paths struct {
	// Names maps each relative path to the local file that has it, which is "" for the command itself. A name is clean,
	// has slashes, and has a * for each part that the program computes. A computed directory at its start is left out.
	Names map[string]string
	// Dirs lists the local directories to which the names may be relative: those in which the program runs, and those
	// of its files.
	Dirs []string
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
		found:   Paths{Names: make(map[string]string)},
		isRead:  make(map[string]bool),
		modes:   make(map[string]fs.FileMode),
	}
	for _, call := range p.Calls {
		for _, dir := range call.Dirs {
			s.addDir(dir)
		}
	}

	for _, call := range p.Calls {
		s.addCall(&call)
	}
	for _, file := range p.Scripts {
		s.addDir(filepath.Dir(file))
		s.add(filepath.Base(file), "") // the program reads a file that it sources
		s.addSource(file)
	}
	return s.found
}

// A search is the state of [Find].
type search struct {
	Program
	found  Paths
	isRead map[string]bool        // the source files that have been read
	modes  map[string]fs.FileMode // see [search.modeOf]
}

func (s *search) addDir(dir string) {
	if !slices.Contains(s.found.Dirs, dir) {
		s.found.Dirs = append(s.found.Dirs, dir)
	}
}

// add records a text of a source file, if it may be a relative path.
func (s *search) add(text, source string) {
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

// withWildcards replaces each field of a format string, such as {stage} or %s, by a *.
func withWildcards(text string) string {
	for {
		before, rest, hasOpen := strings.Cut(text, "{")
		_, after, hasClose := strings.Cut(rest, "}")
		if !hasOpen || !hasClose {
			return strings.ReplaceAll(text, "%s", "*")
		}
		text = strings.TrimSuffix(before, "$") + "*" + after
	}
}

// addCall adds the arguments of a call, the code that it runs, and the files that its program reads by itself.
func (s *search) addCall(call *command.Call) {
	s.addArguments(call.Words, call.Script)
	if call.Plain {
		return
	}

	for i, word := range call.Words {
		name := filepath.Base(word)
		rest := call.Words[i+1:]
		switch {
		case (name == "R" || name == "Rscript") && !slices.Contains(rest, "--vanilla") && !slices.Contains(rest, "--no-environ"):
			s.add(".Renviron", call.Script)
		case name == "pipenv", name == "bun", name == "dotenv":
			s.add(".env", call.Script)
		case name == "snakemake":
			s.addSource(call.File("Snakefile"))
			s.addSource(call.File("workflow/Snakefile"))
		case i > 0 && len(rest) > 0 && word == "-m":
			s.addModule(rest[0], s.importDirs(""))
			s.addModule(rest[0]+".__main__", s.importDirs(""))
		case i > 0 && len(rest) > 0 && (word == "-c" || word == "-e") && !isShell(call.Words[i-1]):
			s.addCode(rest[0], call.Script, hashComments)
		}

		// The arguments after the program's own file are its data.
		file := call.File(word)
		if file != "" && (i == 0 || hasSourceName(file)) {
			s.addSource(file)
			return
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

// addSource adds the paths in a local file, if that is a script. The path may be "".
func (s *search) addSource(file string) {
	if file == "" || s.isRead[file] || len(s.isRead) >= maxSources || !s.MayRead(file) {
		return
	}
	s.isRead[file] = true
	if secret.HasName(filepath.ToSlash(file)) { // its values must not become a part of the job
		return
	}

	text := command.ScriptText(file)
	first, _, _ := strings.Cut(text, "\n")
	hasInterpreter := strings.HasPrefix(first, "#!")
	s.addDir(filepath.Dir(file))
	switch {
	case hasInterpreter && !slices.ContainsFunc(strings.Fields(first), isShell), hasSourceName(file):
		s.addCode(text, file, commentsOf(file, first))
	case !isMakefile(file): // the calls have the commands of its goals
		s.addShell(text, file)
	}
}

// addSourceInProject is like addSource for a file that a script may load. Installed packages are not searched.
func (s *search) addSourceInProject(file string) {
	if disk.IsInside(s.Root, file) && s.modeOf(file).IsRegular() {
		s.addSource(file)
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
