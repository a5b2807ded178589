package project

import (
	"bytes"
	"io"
	"iter"
	"os"
	"path"
	"slices"
	"strings"
)

// Limits for searching the program's source files for the names of variables, caches and git commands.
const (
	maxSources     = 500
	maxSourceBytes = 4 << 20
)

// IsSource reports whether a file name is that of a source file. It is called for every file of a project, for which a
// regular expression would be too slow.
func IsSource(name string) bool {
	switch strings.ToLower(path.Ext(name)) {
	case ".py", ".ipynb", ".r", ".rmd", ".qmd", ".jl", ".js", ".mjs", ".ts", ".sh", ".bash", ".zsh", ".pl", ".pm", ".rb", ".lua",
		".php", ".tcl", ".m", ".c", ".cc", ".cpp", ".cu", ".f", ".f90", ".java", ".scala", ".go", ".rs", ".smk", ".nf", ".slurm",
		".sbatch", ".pbs":
		return true
	}
	return strings.EqualFold(name, "Makefile") || strings.EqualFold(name, "Snakefile")
}

// Sources searches the command and the source files that are sent, for texts such as the names of variables.
type Sources struct {
	loc     *Location
	files   *Selection
	command []string
	paths   []string // local paths of the source files, the most important first
}

// NewSources returns the Sources of a command and some files.
func NewSources(command, files []string) *Sources { return &Sources{command: command, paths: files} }

// SourcesWith returns the source files that are sent, with a command and further files. It may be called on a nil Project.
func (p *Project) SourcesWith(command, files []string) *Sources {
	s := NewSources(command, files)
	if p != nil {
		s.paths = slices.Concat(p.Contents.Sources.paths, files)
	}
	return s
}

// add records a file that is sent, if it may be a part of the program. The program itself and the files that the
// command names come first.
func (s *Sources) add(file, at string) {
	isNamed := s.files.named[at]
	switch {
	case at == s.loc.App:
		s.paths = slices.Insert(s.paths, 0, file)
	case len(s.paths) >= maxSources && !isNamed, !IsSource(path.Base(at)): // the list is full, or the file is no source file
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
			if !yield(text) || room == 0 {
				return
			}
		}
	}
}

// Mentions reports whether the command or a source file that is sent contains text.
func (s *Sources) Mentions(text string) bool {
	return s.Any(func(source []byte) bool { return bytes.Contains(source, []byte(text)) })
}

// Any reports whether match is true for the command or for the content of a source file that is sent.
func (s *Sources) Any(match func([]byte) bool) bool {
	for source := range s.texts() {
		if match(source) {
			return true
		}
	}
	return false
}

// tokens yields the runs of letters, digits and underscores in a text.
func tokens(text []byte) iter.Seq[[]byte] {
	var isPart [256]bool
	for c := range isPart {
		isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
		isDigit := '0' <= c && c <= '9'
		isPart[c] = isLetter || isDigit || c == '_'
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

// Variables filters names to the environment variables that the program probably reads, keeping their
// order. It searches the command, the program and the source files that are sent.
func (s *Sources) Variables(names []string) []string {
	found := make(map[string]bool)
	for _, name := range names {
		// Assume that a random seed is read, possibly by an interpreter or a library.
		found[name] = strings.Contains(name, "SEED")
	}

	search := func(text []byte) {
		for token := range tokens(text) {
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
