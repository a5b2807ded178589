package project

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Limits for searching the program's source files for the names of unsent files and variables.
const (
	maxSources     = 500
	maxSourceBytes = 4 << 20
)

// sourceName matches the names of source files.
var sourceName = lazyregexp.New(`(?i)\.(py|ipynb|r|rmd|qmd|jl|m?js|ts|sh|bash|zsh|pl|pm|rb|lua|php|tcl|m|c|cc|cpp|cu|f|f90|java|scala|go|rs|smk|nf|slurm|sbatch|pbs)$|^(Makefile|Snakefile)$`)

// Sources searches the command and the source files that are sent, for the names of files and variables.
type Sources struct {
	loc     *Location
	files   *Selection
	command []string
	paths   []string // local paths of the source files, the most important first
}

// add records a file that is sent, if it may be a part of the program. The program itself and the files that the
// command names come first.
func (s *Sources) add(file, at string) {
	isNamed := s.files.named[at]
	switch {
	case at == s.loc.App:
		s.paths = slices.Insert(s.paths, 0, file)
	case len(s.paths) >= maxSources && !isNamed, !sourceName.MatchString(path.Base(at)): // the list is full, or the file is no source file
	case isNamed && len(s.paths) < 2*maxSources:
		s.paths = slices.Insert(s.paths, 0, file)
	default:
		s.paths = append(s.paths, file)
	}
}

// texts yields the command and the content of the source files, at most maxSourceBytes in all.
func (s *Sources) texts() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if !yield([]byte(strings.Join(s.command, " "))) {
			return
		}

		room := int64(maxSourceBytes)
		for _, file := range s.paths {
			f, err := os.Open(file)
			if err != nil {
				continue
			}
			text, _ := io.ReadAll(io.LimitReader(f, room)) // a partial read is good enough
			f.Close()
			room -= int64(len(text))
			if !yield(withoutSystemPath(text)) || room == 0 {
				return
			}
		}
	}
}

// interpreterDir matches the directory of the interpreter in the first line of a script.
var interpreterDir = lazyregexp.New(`\A#! ?/\S*/`)

// withoutSystemPath returns a script without that directory, which is no mention of the project's own bin.
func withoutSystemPath(text []byte) []byte {
	head := string(text[:min(len(text), 256)])
	return text[len(interpreterDir.FindString(head)):]
}

// Mentions reports whether the command or a source file that is sent contains text.
func (s *Sources) Mentions(text string) bool {
	for source := range s.texts() {
		if bytes.Contains(source, []byte(text)) {
			return true
		}
	}
	return false
}

// tokens yields the runs of letters, digits, underscores and the characters of extra in a text.
func tokens(text []byte, extra string) iter.Seq[[]byte] {
	var isPart [256]bool
	for c := range isPart {
		isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
		isDigit := '0' <= c && c <= '9'
		isPart[c] = isLetter || isDigit || c == '_'
	}
	for _, c := range []byte(extra) {
		isPart[c] = true
	}

	return func(yield func([]byte) bool) {
		start := 0
		for i := 0; i <= len(text); i++ {
			if i < len(text) && isPart[text[i]] {
				continue
			}
			if i > start && !yield(text[start:i]) {
				return
			}
			start = i + 1
		}
	}
}

// mentionedNames returns a function that reports whether the program mentions the name of an entry that is
// not sent. If loosely is set, the name without its extension also counts (a module or a prefix), and so
// does the extension alone (a pattern).
func (s *Sources) mentionedNames(omitted []omittedEntry) func(name string, loosely bool) bool {
	forms := func(name string) []string {
		ext := path.Ext(name)
		return []string{name, strings.TrimSuffix(name, ext), ext}
	}
	found := make(map[string]bool)
	for _, e := range omitted {
		for _, form := range forms(path.Base(e.at)) {
			if !e.inProgram {
				found[form] = false
			}
		}
	}
	if len(found) == 0 {
		return func(string, bool) bool { return false }
	}

	for text := range s.texts() {
		for token := range tokens(text, ".-") {
			if seen, wanted := found[string(token)]; wanted && !seen {
				found[string(token)] = true
			}
		}
	}

	return func(name string, loosely bool) bool {
		return found[name] || (loosely && slices.ContainsFunc(forms(name), func(form string) bool { return found[form] }))
	}
}

// Variables filters names to the environment variables that the program probably reads, keeping their
// order. It searches the command, the program and the source files that are sent.
func (s *Sources) Variables(names []string) []string {
	found := make(map[string]bool)
	for _, name := range names {
		// Assume that a random seed is read, possibly by an interpreter or a library.
		found[name] = strings.Contains(name, "SEED")
	}

	search := func(text []byte) {
		for token := range tokens(text, "") {
			if seen, wanted := found[string(token)]; wanted && !seen {
				found[string(token)] = true
			}
		}
	}
	for text := range s.texts() {
		if bytes.IndexByte(text, 0) >= 0 { // a compiled program
			search(text)
			continue
		}
		for line := range bytes.Lines(text) {
			if bytes.IndexByte(line, '$') >= 0 || bytes.Contains(bytes.ToLower(line), []byte("env")) {
				search(line)
			}
		}
	}

	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !found[name] })
}

// upwardPath matches a relative path that begins above the current directory.
var upwardPath = lazyregexp.New(`(?:^|[^\w./])(\.\./[\w./-]*\w)`)

// programs yields the path and the content of the program, and of the source files that the command names.
func (s *Sources) programs() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for _, source := range s.paths {
			at := s.files.at(source)
			if at != s.loc.App && !s.files.named[at] {
				return
			}

			info, err := os.Stat(source)
			if err != nil || info.Size() > maxSourceBytes {
				continue
			}
			text, _ := os.ReadFile(source) // an unreadable program is reported when it is sent
			if !yield(source, withoutSystemPath(text)) {
				return
			}
		}
	}
}

// programMentions reports whether one of [Sources.programs] contains a name.
func (s *Sources) programMentions(name string) bool {
	for _, text := range s.programs() {
		if bytes.Contains(text, []byte(name)) {
			return true
		}
	}
	return false
}

// mentionedOutside returns a note about the first file above Root that the program mentions, or "".
// Only the paths in the command are rewritten, so such a path leads nowhere at a worker.
func (s *Sources) mentionedOutside() string {
	for source, text := range s.programs() {
		if !bytes.Contains(text, []byte("../")) {
			continue
		}

		for _, m := range upwardPath.FindAllStringSubmatch(string(text), 100) {
			file := filepath.Join(s.loc.start, m[1])
			if !in(s.loc.Root, file) && exists(file) {
				return fmt.Sprintf("%s mentions %s, which is outside the project, so the workers will not find it",
					Shown(s.loc.workDir, source), m[1])
			}
		}
	}
	return ""
}
