package command

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxScript is the size in bytes of the largest script that is inspected and corrected.
const maxScript = 16 << 20

// FixEncoding returns the text of a script as UTF-8, without a byte order mark, and with Unix line
// endings. Unix treats a carriage return as part of the line, and so as part of the interpreter's name or
// of an argument.
func FixEncoding(data []byte) []byte {
	return textfile.UnixLines(textfile.Decode(data))
}

// Scripts tells the scripts of a command from its data. Workers get scripts as [FixEncoding] returns them, and data
// unchanged. All paths are absolute, and have no links. The zero value treats every file as data.
type Scripts struct {
	Run []string // the files that the command runs or sources
	// Unknown is set if the command has a program that may run other scripts too.
	Unknown bool
	// Arguments lists the files and directories that the command passes to programs. It is empty unless Unknown is set.
	Arguments []string
}

// A Correction is the decision of [Scripts.Correct] about a file.
type Correction int

// The values of [Correction].
const (
	Unchanged     Correction = iota
	Doubtful                 // the file looks like a script from Windows, but is unchanged because it may be data
	LineEndings              // the script had Windows line endings
	ByteOrderMark            // the script had a byte order mark, and possibly Windows line endings
)

// Correct returns the content that workers get in place of a regular file, or nil if they get the file itself. Mode is
// the file's mode on a worker.
func (s *Scripts) Correct(file string, mode fs.FileMode) ([]byte, Correction) {
	isRun := slices.Contains(s.Run, file)
	mayBeRun := s.Unknown && (mode&0o111 != 0 || isShellFile(file))
	if !isRun && !(mayBeRun && startsAsWindowsScript(file)) {
		return nil, Unchanged
	}

	data := readScript(file)
	text := FixEncoding(data)
	switch {
	case bytes.Equal(text, data), bytes.IndexByte(text, 0) >= 0: // an installer has an archive after its commands
		return nil, Unchanged
	case !isRun && slices.ContainsFunc(s.Arguments, func(named string) bool { return disk.IsInside(named, file) }):
		return nil, Doubtful
	case bytes.Equal(textfile.Decode(data), data):
		return text, LineEndings
	}
	return text, ByteOrderMark
}

func isShellFile(file string) bool {
	return slices.Contains(shells, interpreterByExtension[filepath.Ext(file)])
}

// startsAsWindowsScript reports whether a file is a script whose first line ends with a carriage return.
func startsAsWindowsScript(file string) bool {
	head, _ := readHead(file) // sending the file reports the error
	first, _, _ := bytes.Cut(head, []byte("\n"))
	isScript := bytes.HasPrefix(first, []byte("#!")) || isShellFile(file)
	return isScript && bytes.Contains(first, []byte("\r"))
}

// readScript returns the content of a file, or nil if it cannot be read or cannot be a script.
func readScript(path string) []byte {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxScript {
		return nil
	}
	if head, err := readHead(path); err != nil || isProgram(head) || bytes.Contains(head, []byte{0}) {
		return nil
	}
	data, _ := os.ReadFile(path) // sending the file reports the error
	return data
}

// ScriptsIn returns the scripts of a command that starts in dir.
func (c *Command) ScriptsIn(dir string) Scripts {
	a := c.analyze(dir)
	if c.runsScript() {
		a.scripts = append(a.scripts, c.path(c.Script))
	}

	s := Scripts{Run: realPaths(a.scripts), Unknown: a.calls.NeedPackages()}
	if !s.Unknown {
		return s
	}

	named := a.redirected
	for _, call := range a.calls {
		named = append(named, call.arguments()...)
	}
	s.Arguments = realPaths(named)
	return s
}

// runsScript reports whether c.Script is certainly a script. In "perl -ne CODE FILE", it is data.
func (c *Command) runsScript() bool {
	switch {
	case c.Script == "":
		return false
	case !c.Site, c.hasInterpreter, c.Args[0] == c.Script:
		return true
	}
	language := func(program string) string { return strings.TrimRight(program, "0123456789.") }
	return language(interpreterByExtension[filepath.Ext(c.Script)]) == language(c.App)
}

// nameOnly lists the programs that do not treat the content of their arguments as data.
var nameOnly = strings.Fields("[ cd chmod echo gmake ls make mkdir pushd test touch")

// arguments returns the local paths that the call's arguments may stand for.
func (c *Call) arguments() (paths []string) {
	programs := c.Programs()
	if slices.Contains(nameOnly, programs[len(programs)-1]) {
		return nil
	}

	for _, word := range c.Words {
		if word == "" || slices.Contains(programs, word) {
			continue
		}
		paths = append(paths, pathIn(c.Dirs[0], word))
		if _, value, _ := strings.Cut(word, "="); value != "" {
			paths = append(paths, pathIn(c.Dirs[0], value))
		}

		// A script's absolute pattern refers to the site. Expanding it here could list a whole file system.
		isAtSite := c.Script != "" && (word[0] == '/' || word[0] == '~')
		if strings.ContainsAny(word, "*?[") && !isAtSite {
			matches, _ := filepath.Glob(pathIn(c.Dirs[0], word)) // a malformed pattern matches nothing
			paths = append(paths, matches...)
		}
	}
	return paths
}

// realPaths returns the distinct absolute paths without links of those files that exist.
func realPaths(files []string) (list []string) {
	for _, file := range slices.Compact(slices.Sorted(slices.Values(files))) {
		abs, _ := filepath.Abs(file) // without a current directory, the file does not exist
		if real, err := filepath.EvalSymlinks(abs); err == nil {
			list = append(list, real)
		}
	}
	return list
}
