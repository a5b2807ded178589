package literals

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// hasSourceName reports whether a file has the name of a script for an interpreter other than a shell.
func hasSourceName(file string) bool {
	switch strings.ToLower(filepath.Ext(file)) {
	case ".py", ".smk", ".r", ".jl", ".pl", ".pm", ".rb", ".php", ".tcl":
		return true
	}
	return filepath.Base(file) == "Snakefile" || hasCSyntax(file)
}

// hasCSyntax reports whether a file has the name of a script whose comments are those of C.
func hasCSyntax(file string) bool {
	switch filepath.Ext(file) {
	case ".js", ".mjs", ".cjs", ".ts", ".java", ".groovy", ".nf", ".go":
		return true
	}
	return false
}

// A commentStyle is the text that starts a comment which ends with its line.
type commentStyle string

const (
	hashComments  commentStyle = "#"
	slashComments commentStyle = "//" // such languages also have /* and */
)

// commentsOf returns the style of a script with the given path and first line.
func commentsOf(file, firstLine string) commentStyle {
	if hasCSyntax(file) || (strings.HasPrefix(firstLine, "#!") && strings.Contains(firstLine, "node")) {
		return slashComments
	}
	return hashComments
}

// addCode adds the strings in a script that is not for a shell, and those in the scripts that it loads.
// The arguments are the results of [splitCode].
func (s *search) addCode(code string, texts []literal, source string) {
	for i, t := range texts {
		s.addPlace(t.text, source)
		neighbours := texts[max(i-1, 0):min(i+2, len(texts))]
		switch {
		case t.isCommand:
			s.addLine(t.text, source)
		case dotenvModule.MatchString(t.text):
			s.add(".env", source)
		case slices.ContainsFunc(neighbours, isClutter): // the string is in a list of names to skip
		default:
			s.add(t.text, source)
			s.addLoaded(t.text, source)
		}

		if i > 0 && strings.HasPrefix(t.text, "*.") { // as in os.path.join("conf", "*.yaml")
			s.add(texts[i-1].text+"/"+t.text, source)
		}
	}

	if slices.ContainsFunc(dotenvWords, func(word string) bool { return strings.Contains(code, word) }) && dotenvCall.MatchString(code) {
		s.add(".env", source)
	}
	s.found.Places.MovesTemporary = s.found.Places.MovesTemporary || movesTemporary(code)
	s.found.Places.RemovesEnvironment = s.found.Places.RemovesEnvironment || removesEnvironment(code, texts)
	s.addParents(code, source)
	s.addHome(code)
	s.variables.addCode(code, texts, source)
	s.writes.addCode(code, texts)
	s.addImports(code, source)
}

// isClutter reports whether a string names a directory that programs only mention in order to skip it.
func isClutter(t literal) bool {
	return slices.Contains([]string{".git", "__pycache__", ".venv", "node_modules"}, t.text)
}

var (
	// dotenvCall matches the uses of libraries that search for .env, because they are given no other path.
	dotenvCall = lazyregexp.New(`\b(load_dotenv|dotenv_values|find_dotenv|load_dot_env|read_env|loadEnvFile)\(\s*(\)|(override|verbose|usecwd|interpolate)\s*=)|` +
		`\blibrary\(dotenv\)|\bfrom decouple import config\b`)
	// dotenvWords has a part of each match of dotenvCall. They are found much faster.
	dotenvWords = []string{"dotenv", "dot_env", "read_env", "loadEnvFile", "decouple"}
	// dotenvModule matches the names by which JavaScript loads that library.
	dotenvModule = lazyregexp.New(`^dotenv(/config)?$`)
)

// addLoaded adds the script that a string names, as in source("fit.R") or require("./fit").
func (s *search) addLoaded(text, source string) {
	var names []string
	switch {
	case hasSourceName(text), filepath.Ext(text) == ".sh":
		names = []string{text}
	case hasCSyntax(source) && (strings.HasPrefix(text, "./") || strings.HasPrefix(text, "../")):
		names = []string{text + ".js", text + ".ts", text + "/index.js"}
	}

	for _, name := range names {
		for _, dir := range s.importDirs(source) {
			s.addSourceInProject(filepath.Join(dir, filepath.FromSlash(name)), source, started)
		}
	}
}

// A literal is a string in a script.
type literal struct {
	text      string
	at        int  // the offset of its place in the code; see [splitCode]
	isCommand bool // the script gives it to a shell
}

// shellCalls lists the code before a string that a shell runs.
var shellCalls = strings.Fields("system( popen( Popen( getoutput( subprocess.run( subprocess.call( check_call( check_output( execSync( shell( shell:")

// startsCommand reports whether a string that follows some code is a shell command line.
func startsCommand(code string) bool {
	code = strings.TrimRight(code, "fr \t\n") // the letters are prefixes of strings
	return slices.ContainsFunc(shellCalls, func(call string) bool { return strings.HasSuffix(code, call) })
}

// splitCode separates the strings of a script from its code, and drops the comments. Strings of several lines, such as
// docstrings, are dropped too, unless they are commands. In the code, "" stands for each string.
func splitCode(text string, style commentStyle) (code string, texts []literal) {
	var b strings.Builder
	for {
		i := strings.IndexAny(text, "\"'`#/")
		if i < 0 {
			return b.String() + text, texts
		}
		b.WriteString(text[:i])
		text = text[i:]

		switch {
		case strings.HasPrefix(text, string(style)):
			_, text, _ = strings.Cut(text, "\n")
			b.WriteByte('\n')
		case style == slashComments && strings.HasPrefix(text, "/*"):
			_, text, _ = strings.Cut(text, "*/")
		case strings.HasPrefix(text, `"""`), strings.HasPrefix(text, `'''`):
			var long string
			long, text, _ = strings.Cut(text[3:], text[:3])
			if startsCommand(b.String()) {
				texts = append(texts, literal{text: long, at: b.Len(), isCommand: true})
			}
			b.WriteString(`""`)
		default:
			n := stringLength(text)
			if n == 0 {
				b.WriteByte(text[0])
				text = text[1:]
				continue
			}
			texts = append(texts, literal{text: text[1 : n-1], at: b.Len(), isCommand: startsCommand(b.String())})
			text = text[n:]
			b.WriteString(`""`)
		}
	}
}

// stringLength returns the length of the string at the start of text, with its quotes. It returns 0 unless a string
// starts there and ends in the same line.
func stringLength(text string) int {
	quote := text[0]
	if quote == '#' || quote == '/' {
		return 0
	}

	for i := 1; i < len(text) && text[i] != '\n'; i++ {
		switch text[i] {
		case '\\':
			i++
		case quote:
			return i + 1
		}
	}
	return 0
}
