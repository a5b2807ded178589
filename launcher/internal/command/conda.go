package command

import (
	"cmp"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// isCondaProgram reports whether path is a program in a conda environment, or a tool that manages those.
func isCondaProgram(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || filepath.Base(path) == "activate" {
		return false
	}
	return CondaPrefixOf(path) != "" || (filepath.IsAbs(path) && IsCondaTool(path))
}

// CondaProgramDirs returns the directories that the activation of a conda environment adds to the PATH on a system.
func CondaProgramDirs(goos, prefix string) (dirs []string) {
	names := []string{"bin"}
	if goos == "windows" {
		names = []string{".", "Library/mingw-w64/bin", "Library/usr/bin", "Library/bin", "Scripts", "bin"}
	}
	for _, name := range names {
		dirs = append(dirs, filepath.Join(prefix, name))
	}
	return dirs
}

// CondaPrefixOf returns the conda environment that has the program at path, or "".
func CondaPrefixOf(path string) string {
	dir := filepath.Dir(path)
	for _, up := range []string{"..", ".", "../..", "../../.."} {
		prefix := filepath.Join(dir, up)
		if slices.Contains(CondaProgramDirs(runtime.GOOS, prefix), dir) && envdir.IsConda(prefix) {
			return prefix
		}
	}
	return ""
}

// CondaWord returns the form in which workers get an argument that names a conda environment, one of its
// programs, or one of conda's shell scripts. Such a file is not an input, because hosts install the
// environment's packages. Workers find a program by its name. The result ok is false for other arguments.
func (c *Command) CondaWord(word string) (_ string, ok bool) {
	path := strings.TrimPrefix(word, "--prefix=")
	if !strings.Contains(path, "/") {
		hasOption := func() bool { return slices.Contains(c.Args, "-p") || slices.Contains(c.Args, "--prefix") }
		if c.Lines != nil && !hasOption() { // a list has few arguments, and very many words
			return word, false
		}
		return word, envdir.IsConda(c.path(path)) && hasOption() // search the arguments last, because there may be very many
	}
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		home, _ := os.UserHomeDir()
		path = filepath.Join(home, rest)
	}
	path = c.path(path)
	if isCondaProgram(path) && word != c.Script {
		return SiteName(path), true
	}
	for _, script := range []string{"/etc/profile.d/conda.sh", "/etc/profile.d/mamba.sh", "/bin/activate"} {
		path = strings.TrimSuffix(path, script)
	}
	return word, envdir.IsConda(path)
}

// condaTools are the programs that manage conda environments.
var condaTools = []string{"conda", "mamba", "micromamba"}

// A Conda is a command that selects an environment: "conda run" or "conda activate" in one of their forms.
type Conda struct {
	Tool     string // conda, mamba or micromamba
	Activate bool   // the command activates the environment in the shell, instead of running a program in it
	// Name is the environment's name, and Prefix is its directory as typed. Both are empty if the command
	// selects the active environment, or if Unknown is set.
	Name, Prefix string
	Unknown      bool   // the shell computes the name or the directory
	Root         string // the directory of the tool's installation, if the command names it
}

// condaValuedFlags are the flags of "conda run" and "micromamba run" that take a value. conda.sh has the same list.
var condaValuedFlags = strings.Fields("-n --name -p --prefix -r --root-prefix --cwd -e --env -a --attach --label --rc-file --log-level")

// ParseConda recognizes a command that selects an environment. The tool may follow a wrapper such as srun. An
// empty word stands for a shell expansion.
func ParseConda(words []string) (Conda, bool) {
	if len(words) > 1 && IsSource(words[0]) {
		return parseActivation(words[1], words[2:])
	}

	i := slices.IndexFunc(words, IsCondaTool)
	if i < 0 || words[0] == "echo" || words[0] == "printf" {
		return Conda{}, false
	}

	c := Conda{Tool: withoutExe(words[i])}
	verb := ""
	for words = words[i+1:]; len(words) > 0; words = words[1:] {
		word := words[0]
		flag, value, joined := strings.Cut(word, "=")
		if !joined && len(words) > 1 && slices.Contains(condaValuedFlags, flag) {
			value = words[1]
			words = words[1:]
		}

		switch {
		case flag == "-n" || flag == "--name":
			c.Name = value
			c.Unknown = value == ""
		case flag == "-p" || flag == "--prefix":
			c.Prefix = value
			c.Unknown = value == ""
		case flag == "-r" || flag == "--root-prefix":
			c.Root = value
		case strings.HasPrefix(word, "-"): // another option, which does not select an environment
		case verb == "":
			verb = word
			c.Activate = verb == "activate"
		case c.Activate:
			c.choose(word)
		default:
			return c, verb == "run"
		}
	}

	if c.Activate && c.Prefix == "" && !c.Unknown {
		c.Name = cmp.Or(c.Name, "base")
	}
	return c, c.Activate
}

// parseActivation recognizes "source activate NAME", in which the script may also be given by its path.
func parseActivation(script string, args []string) (Conda, bool) {
	c := Conda{Tool: "conda", Activate: true}
	if script != "activate" {
		dir, ok := strings.CutSuffix(script, "/bin/activate")
		if !ok {
			return Conda{}, false
		}
		c.Root = dir
	}
	switch {
	case len(args) > 0:
		c.choose(args[0])
	case c.Root != "":
		c.Prefix = c.Root
		c.Root = ""
	default:
		c.Name = "base"
	}
	return c, true
}

// choose records the argument of an activation, which is a name or a directory.
func (c *Conda) choose(word string) {
	switch {
	case word == "":
		c.Unknown = true
	case strings.Contains(word, "/"):
		c.Prefix = word
	default:
		c.Name = word
	}
}

// IsSource reports whether a word is the shell's command to read a script.
func IsSource(word string) bool { return word == "source" || word == "." }

// IsModule reports whether a word is the command that loads a cluster's software.
func IsModule(word string) bool { return word == "module" || word == "ml" }

// IsCondaTool reports whether a name or path is that of conda, mamba or micromamba.
func IsCondaTool(program string) bool { return slices.Contains(condaTools, withoutExe(program)) }

func withoutExe(path string) string { return strings.TrimSuffix(filepath.Base(path), ".exe") }
