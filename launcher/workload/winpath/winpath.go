package winpath

import (
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A Converter converts the texts of one job. It is not safe for concurrent use.
type Converter struct {
	// Guesses and Doubts list the texts that the user should check, each once.
	Guesses []Guess
	Doubts  []string

	disk     *disk
	isCommon func(program string) bool
	reported map[string]bool

	caseVariants map[string]bool // texts that do not get the case of their file's name
}

// A Guess is a text that was converted, although no file has exactly that name.
type Guess struct{ Typed, Sent string }

// New returns a converter for a command that runs in the absolute directory dir.
//
// The function list returns the names in a directory, and reports whether the directory exists. It gets absolute paths
// with slashes. The function isCommon reports whether Linux has a program, such as "python", that has the same name
// plus ".exe" on Windows.
func New(dir string, list func(dir string) ([]string, bool), isCommon func(program string) bool) *Converter {
	return &Converter{
		disk:         newDisk(Slashed(dir), list),
		isCommon:     isCommon,
		reported:     make(map[string]bool),
		caseVariants: make(map[string]bool),
	}
}

// Slashed converts a text that is known to be a path.
func Slashed(name string) string { return strings.ReplaceAll(name, `\`, "/") }

// A verdict says whether a text is a path. In a list, the highest verdict of an element counts.
type verdict int

const (
	notPath  verdict = iota // the text is unchanged
	isPath                  // the text is converted
	guessed                 // the text is converted, and listed in [Converter.Guesses]
	doubtful                // the text is unchanged, and listed in [Converter.Doubts]
)

// converts reports whether a text with this verdict is replaced by its converted form.
func (v verdict) converts() bool { return v == isPath || v == guessed }

// Exists reports whether a text is the path of an existing file or directory.
func (c *Converter) Exists(text string) bool {
	found, ok := c.disk.find(text)
	return ok && len(found.missing) == 0
}

// Argument converts an argument of a program, or a value of a sweep. A path may be the whole text, or follow "KEY=", "@"
// or a short option. It may also be an element of a list with commas or semicolons.
func (c *Converter) Argument(text string) string { return c.argument(text, true) }

// beforePath matches the start of an argument that is not a part of its path.
var beforePath = lazyregexp.New(`^(?:(?:[^\\/=\s]+=)+@?|@|-[A-Za-z])`)

// argument implements [Converter.Argument]. Unless mayGuess is set, it converts only the paths of existing files.
func (c *Converter) argument(text string, mayGuess bool) string {
	if !strings.ContainsAny(text, `\/.`) { // a sweep may have a million values
		return text
	}
	if c.Exists(text) {
		if c.caseVariants[text] {
			return Slashed(text)
		}
		to, v := c.path(text, mayGuess)
		return c.settle(text, to, v)
	}

	prefix := beforePath.FindString(text)
	value := text[len(prefix):]
	to, v := c.path(value, mayGuess)
	switch {
	case c.Exists(value):
		// Any commas and semicolons belong to the file's name.
	case strings.Contains(value, ";"):
		to, v = c.list(value, ";", func(entry string) (string, verdict) { return c.relative(c.path(entry, mayGuess)) })
	case strings.Contains(value, ","):
		to, v = c.list(value, ",", func(entry string) (string, verdict) { return c.path(entry, mayGuess) })
	}

	if v == notPath && absoluteInText.MatchString(text) {
		v = doubtful
	}
	return c.settle(text, prefix+to, v)
}

// absoluteInText matches the start of an absolute path in the code of a program.
var absoluteInText = lazyregexp.New(`(^|[\s"'(=])[A-Z]:\\+(\w\w+\\|\w+\.\w)`)

// settle returns the text to send for a verdict, and records a guess or a doubt.
func (c *Converter) settle(typed, converted string, v verdict) string {
	needsCheck := v == guessed || v == doubtful
	if needsCheck && !c.reported[typed] {
		c.reported[typed] = true
		if v == guessed {
			c.Guesses = append(c.Guesses, Guess{typed, converted})
		} else {
			c.Doubts = append(c.Doubts, typed)
		}
	}

	if !v.converts() {
		return typed
	}
	return converted
}

// list converts each element of a list. A list that has both paths and other uses of a backslash, such as
// data\a.fq,\d+, is doubtful.
func (c *Converter) list(text, separator string, convert func(string) (string, verdict)) (to string, all verdict) {
	elements := strings.Split(text, separator)
	hasEscape := false
	for i, element := range elements {
		converted, v := convert(element)
		if v == notPath {
			hasEscape = hasEscape || strings.Contains(element, `\`)
			continue
		}
		elements[i] = converted
		all = max(all, v)
	}

	if hasEscape && all != notPath {
		return text, doubtful
	}
	return strings.Join(elements, separator), all
}

var (
	// fileName matches the names that people give to files, with wildcards and the placeholders of a sweep.
	fileName = lazyregexp.New(`^[\pL\pN_{*?][\pL\pN_ .{}#*?$@+=()\[\]-]*$`)
	// extension matches the end of a name that has an extension.
	extension = lazyregexp.New(`[^.]\.[A-Za-z][A-Za-z0-9]{0,9}$`)
	// escape matches the text after the backslash of an escape sequence, such as \n or \d+.
	escape = lazyregexp.New(`^[abfnrtvdDsSwWB0-9*?{]($|[^\pL\pN_}#-])`)
)

// path converts a text that may be one path. TestArgument has examples of each verdict.
func (c *Converter) path(text string, mayGuess bool) (string, verdict) {
	found, ok := c.disk.find(text)
	if !ok {
		return text, notPath
	}
	exists := len(found.missing) == 0
	isAbsolute := found.root != ""

	var v verdict
	switch {
	case !isAbsolute && !strings.Contains(text, `\`):
		v = caseVerdict(text, found)
	case exists:
		v = isPath
	case found.dirs > 0 && c.disk.matchesFile(found): // such as data\*.fq
		v = isPath
	case isAbsolute:
		v = absoluteVerdict(found)
	default:
		v = relativeVerdict(text, found, mayGuess)
	}

	if !v.converts() {
		return text, v
	}
	return found.String(), v
}

// caseVerdict returns the verdict for a relative path without backslashes. Only the case of its names may need a change,
// because Windows ignores it.
func caseVerdict(text string, found location) verdict {
	hasOtherCase := len(found.missing) == 0 && found.String() != text
	if !hasOtherCase {
		return notPath
	}

	// A plain word may only happen to be the name of a file.
	if strings.Contains(text, "/") || extension.MatchString(text) {
		return guessed
	}
	return notPath
}

// absoluteVerdict returns the verdict for an absolute path that does not exist.
func absoluteVerdict(found location) verdict {
	if found.dirs == 0 && !looksLikePath(found.missing) { // such as C:\n
		return notPath
	}

	isValid := !strings.ContainsAny(strings.Join(found.missing, ""), `<>:"|`+"\n") // Windows forbids these in names
	if found.reachable && isValid {
		return isPath
	}
	return doubtful
}

// relativeVerdict returns the verdict for a relative path with backslashes that does not exist.
func relativeVerdict(text string, found location, mayGuess bool) verdict {
	isPlausible := looksLikePath(found.missing)
	hasExtension := endsInExtension(found.missing)

	startsWithDots := len(found.existing) > 0 && strings.Trim(found.existing[0], ".") == ""
	isBelowDir := found.dirs > 0 || startsWithDots                // such as data\new or .\out
	isOneFileName := hasExtension && !strings.Contains(text, " ") // such as out\model.pt
	if mayGuess && isPlausible {
		if isBelowDir || isOneFileName {
			return guessed
		}
		return doubtful // such as out\run1
	}

	if found.dirs > 0 { // such as data\t
		return doubtful
	}
	if isPlausible && hasExtension {
		return doubtful
	}

	// A word before an escape sequence may be a new directory, as in run\1. A single letter, as in a\n, is not.
	startsWithNewWord := len(found.existing) == 0 && len(found.missing[0]) > 1
	if mayGuess && startsWithNewWord && areFileNames(found.missing) {
		return doubtful
	}
	return notPath
}

// looksLikePath reports whether the names between the backslashes of a text are file names, and not escape sequences.
// With an extension at the end, as in out\t.csv, no name counts as an escape sequence.
func looksLikePath(names []string) bool {
	hasEscape := !endsInExtension(names) && slices.ContainsFunc(names, isEscapeSequence)
	return areFileNames(names) && !hasEscape
}

func areFileNames(names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !fileName.MatchString(name) })
}

// endsInExtension reports whether the last of the names has an extension. There must be at least one.
func endsInExtension(names []string) bool { return extension.MatchString(names[len(names)-1]) }

// placeholder matches the start of a name that is a placeholder of a sweep.
var placeholder = lazyregexp.New(`^\{(#|[A-Za-z_][\w.-]*)?\}`)

func isEscapeSequence(name string) bool {
	return escape.MatchString(name) && !placeholder.MatchString(name)
}

// relative makes the result of [Converter.path] relative to the command's directory. It is for texts in which no
// later step replaces absolute paths. A path outside that directory becomes doubtful.
func (c *Converter) relative(name string, v verdict) (string, verdict) {
	if !v.converts() || !absoluteRoot.MatchString(name) {
		return name, v
	}

	dir := path.Clean(c.disk.dir) + "/"
	file := path.Clean(name) + "/"
	isInside := len(file) >= len(dir) && strings.EqualFold(file[:len(dir)], dir)
	if !isInside {
		return name, doubtful
	}
	return path.Clean("./" + file[len(dir):]), v
}

// Pattern converts a pattern of result files. Each backslash in it is a separator. The result ok is false for an
// absolute pattern outside the command's directory.
func (c *Converter) Pattern(text string) (_ string, ok bool) {
	body := strings.TrimPrefix(text, "!")
	to := Slashed(body)
	if found, ok := c.disk.find(body); ok && strings.Contains(to, "/") {
		// The last name keeps its case, because the program may create that spelling beside an existing one.
		dir, _ := path.Split(found.String())
		_, name := path.Split(to)
		to = dir + name
	}

	if absoluteRoot.MatchString(to) {
		below, v := c.relative(to, isPath)
		if v == doubtful {
			return text, false
		}
		to = "./" + below
	}
	return text[:len(text)-len(body)] + to, true
}

// Variable converts the value of an environment variable. A name that ends in PATH stands for a search path.
func (c *Converter) Variable(name, value string) string {
	if strings.HasSuffix(strings.ToUpper(name), "PATH") {
		return c.searchPath(value)
	}
	if !absoluteRoot.MatchString(Slashed(value)) {
		return c.Argument(value)
	}
	to, v := c.relative(c.path(value, true))
	return c.settle(value, to, v)
}

// searchPath converts a list of paths with semicolons to one with colons.
func (c *Converter) searchPath(text string) string {
	to, v := c.list(text, ";", func(entry string) (string, verdict) {
		if found, ok := c.disk.find(entry); ok {
			return c.relative(found.String(), isPath)
		}
		return Slashed(entry), isPath
	})
	return c.settle(text, strings.ReplaceAll(to, ";", ":"), v)
}

// systemVariable matches the names of the variables with which Windows describes a machine or a login.
var systemVariable = lazyregexp.New(`(?i)^(|OS|PATH|PATHEXT|COMSPEC|PROMPT|TE?MP|WINDIR|PUBLIC|(LOCAL)?APPDATA|HOME(DRIVE|PATH|SHARE)?|` +
	`SYSTEM(DRIVE|ROOT)|(COMPUTER|SESSION|USER)NAME|USER(DNS)?DOMAIN.*|(ALLUSERS|USER)PROFILE|LOGONSERVER|PSMODULEPATH|DRIVERDATA|` +
	`(COMMON)?PROGRAM(DATA|FILES.*|W6432)|PROCESSOR_.*|NUMBER_OF_PROCESSORS|ONEDRIVE.*|MSYSTEM.*|WT_.*)$`)

// IsSystemVariable reports whether Windows sets a variable, so that its value has no meaning on Linux.
func IsSystemVariable(name string) bool { return systemVariable.MatchString(name) }
