package command

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A Command is an interpreted command line.
type Command struct {
	// App is the path of a local file or, if Site is set, the name of a program at the sites.
	App  string
	Site bool
	Args []string

	// JVMOpts are the options that precede -jar in a java command. App is then the jar.
	JVMOpts []string

	// Script is the local path of the script that runs, or empty if there is none. It is App or one of
	// Args.
	Script string

	// Notes are warnings for the user about the ways in which the command is changed before it runs.
	Notes []string

	// Lines maps each line of [Command.UseLines] to its form on the workers. It is nil for any other command.
	Lines map[string]string

	// MayRead reports whether [Command.Calls] may read a file that a call names. Nil allows every file.
	MayRead func(path string) bool

	dir      string // base of relative paths; empty means the current directory
	line     int    // index in Args of the shell command line; 0 if there is none
	shell    string // the shell that runs that line
	lineOnly bool   // the shell command line was the user's only argument
	inImage  bool   // the command runs in an image

	lineReads bool // the shell command line, or one of Lines, runs a program that is not [fileless]

	parsable []*listLine // the keys of Lines whose syntax is valid, in their original order
	samples  []string    // those of parsable that [Command.Calls] examines

	hasInterpreter bool // the user typed only Script, and App is its interpreter
}

// Literal returns a command whose first argument is not interpreted. That argument is the name of a
// program at the sites if atSites is set, and otherwise the path of a local file.
func Literal(dir string, words []string, atSites bool) *Command {
	return &Command{App: words[0], Args: slices.Clone(words[1:]), Site: atSites, dir: dir}
}

// Read interprets a command that was typed in directory dir. An empty dir means the current directory. All
// errors are mistakes of the user.
func Read(dir string, words []string) (*Command, error) { return read(dir, words, false) }

// ReadInImage is like [Read] for a command that runs in an image. If ofImage is set, the program is a path in the
// image or its entry point. Interpreters keep their paths, and java is the image's own program.
func ReadInImage(dir string, words []string, ofImage bool) (*Command, error) {
	if !ofImage {
		return read(dir, words, true)
	}
	c := Literal(dir, words, true)
	c.inImage = true
	c.useSiteProgram(filepath.Base(words[0]))
	c.App = words[0]
	return c, nil
}

// MayReadDirectory reports whether the command may read a file in its start directory that no argument names. That is
// true of all programs except a few utilities, such as hostname.
func (c *Command) MayReadDirectory() bool {
	if c.lineOnly {
		return c.lineReads
	}
	return !c.Site || !isFileless(c.App)
}

// IsData reports whether App is a local file that is neither a script, a jar nor a program for Linux.
func (c *Command) IsData() bool {
	if c.Site || c.Script != "" || filepath.Ext(c.App) == ".jar" {
		return false
	}
	head, _ := readHead(c.path(c.App)) // Read has reported an unreadable file
	return !strings.HasPrefix(string(head), "\x7fELF")
}

// UseSiteJava makes the command run the jar c.App with the java on the workers' PATH.
func (c *Command) UseSiteJava() {
	c.Args = slices.Concat(c.JVMOpts, []string{"-jar", c.App}, c.Args)
	c.JVMOpts = nil
	c.App = "java"
	c.Site = true
}

func read(dir string, words []string, inImage bool) (*Command, error) {
	if len(words) == 0 || words[0] == "" {
		return nil, errors.New("the command is empty: its first argument must name a program")
	}

	c := Literal(dir, words, false)
	c.inImage = inImage
	info, err := os.Stat(c.path(c.App))
	if format.IsSitePath(c.App) {
		info = nil
		err = os.ErrNotExist
	}
	bare := !strings.ContainsAny(c.App, `/`+string(filepath.Separator))
	isFile := err == nil && info.Mode().IsRegular()

	switch {
	case err != nil && len(strings.Fields(c.App)) == 1 && strings.HasPrefix(c.App, "docker://"):
		return nil, hint.Errorf(fmt.Errorf("%s is a container image, not a program", c.App),
			"write zorilla run --image %s COMMAND", usershell.Quote(c.App))
	case isFile && filepath.Ext(c.App) == ".ipynb":
		return nil, hint.Errorf(fmt.Errorf("%s is a notebook, not a program", c.App),
			"write zorilla run jupyter nbconvert --to notebook --execute %s", usershell.Quote(c.App))
	case isFile && !bare && (IsInterpreter(c.App) || isCommonExe(c.App)), err == nil && (isSystem(c.App) || isInstalled(c.path(c.App))):
		c.useSiteProgram(SiteName(c.App))
	case isFile && !(bare && c.isData(info)):
		return c, c.inspectFile(info)
	case isLine(words):
		return c, c.setLine(c.App)
	case !bare && IsInterpreter(c.App) && errors.Is(err, os.ErrNotExist): // the path may be that of a site's interpreter
		c.useSiteProgram(SiteName(c.App))
	case format.IsSitePath(c.App):
		c.useSiteProgram(filepath.Base(c.App))
		c.App = words[0]
	case assignment.MatchString(c.App):
		name, _, _ := strings.Cut(c.App, "=") // the value may be a secret
		return nil, hint.Errorf(fmt.Errorf("%s=... is a variable assignment, not a program", name), "to set the variable, put --env %s=VALUE before the command", name)
	case bare:
		c.useSiteProgram(c.App)
	case err == nil && info.IsDir():
		return nil, fmt.Errorf("%s is a directory, not a program", c.App)
	case err == nil:
		return nil, fmt.Errorf("%s is not a regular file", c.App)
	default:
		return nil, fmt.Errorf("%s: %w", c.App, errors.Unwrap(err))
	}
	return c, nil
}

// isCommonExe reports whether a path is that of a common program's build for Windows, such as java.exe.
func isCommonExe(path string) bool {
	return SiteName(path) != filepath.Base(path) && IsCommon(SiteName(path))
}

// path returns the path by which this process finds a file that the command names.
func (c *Command) path(name string) string { return format.PathIn(c.dir, name) }

func (c *Command) warn(format string, args ...any) {
	c.Notes = append(c.Notes, fmt.Sprintf(format, args...))
}

// assignment matches a shell variable assignment, such as A=1 before a command.
var assignment = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*=`)

// useSiteProgram makes the command run the program that each site finds under name on its own PATH.
func (c *Command) useSiteProgram(name string) {
	c.App = name
	c.Site = true
	switch {
	case name == "java" && !c.inImage:
		c.findJar()
	case IsInterpreter(name):
		c.findScript()
	}
	c.findLine()
}

// setLine makes the command run line in a shell.
func (c *Command) setLine(line string) error {
	parsed, err := parseLine(line)
	if err != nil {
		return fmt.Errorf("%s is neither a local file nor a valid shell command: %w", line, err)
	}
	c.App = parsed.shell
	c.Site = true
	c.Args = []string{"-c", line}
	c.line = 1
	c.shell = parsed.shell
	c.lineOnly = true
	_, c.lineReads = programsOf(parsed.File)
	return nil
}

// IsLine reports whether the user gave only a shell command line, and so has not chosen its shell.
func (c *Command) IsLine() bool { return c.lineOnly }

// findScript sets c.Script to the script among the interpreter's arguments, if there is one.
func (c *Command) findScript() {
	for _, a := range c.Args {
		if slices.Contains([]string{"-c", "-e", "-m", "--eval"}, a) {
			return
		}
		if info, err := os.Stat(c.path(a)); err == nil && info.Mode().IsRegular() {
			c.Script = a
			return
		}
	}
}

// findJar makes the jar of a "java -jar" command the program. Each site then finds its own Java, even
// outside the PATH, and checks that its version is recent enough.
func (c *Command) findJar() {
	i := slices.Index(c.Args, "-jar")
	if i < 0 || i+1 >= len(c.Args) {
		return
	}
	if info, err := os.Stat(c.path(c.Args[i+1])); err != nil || !info.Mode().IsRegular() {
		return
	}
	c.App = c.Args[i+1]
	c.Site = false
	c.JVMOpts = c.Args[:i:i]
	c.Args = c.Args[i+2:]
}
