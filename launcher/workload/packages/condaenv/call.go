package condaenv

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Tools are the programs that manage conda environments.
var Tools = []string{"conda", "mamba", "micromamba"}

// A Call is a command that selects an environment: "conda run" or "conda activate" in one of their forms.
type Call struct {
	Tool     string // one of [Tools]
	Activate bool   // the command activates the environment in the shell, instead of running a program in it
	// Name is the environment's name, and Prefix is its directory as typed. Both are empty if the command
	// selects the active environment, or if Unknown is set.
	Name, Prefix string
	Unknown      bool   // the shell computes the name or the directory
	Root         string // the directory of the tool's installation, if the command names it
}

// valuedFlags are the flags of "conda run" and "micromamba run" that take a value. conda.sh has the same list.
var valuedFlags = strings.Fields("-n --name -p --prefix -r --root-prefix --cwd -e --env -a --attach --label --rc-file --log-level")

// ParseCall recognizes a command that selects an environment. The tool may follow a wrapper such as srun. An
// empty word stands for a shell expansion.
func ParseCall(words []string) (Call, bool) {
	if len(words) > 1 && IsSource(words[0]) {
		return parseSource(words[1], words[2:])
	}
	i := slices.IndexFunc(words, IsTool)
	if i < 0 || words[0] == "echo" || words[0] == "printf" {
		return Call{}, false
	}
	c := Call{Tool: programName(words[i])}
	verb := ""
	for words = words[i+1:]; len(words) > 0; words = words[1:] {
		word := words[0]
		flag, value, joined := strings.Cut(word, "=")
		if !joined && len(words) > 1 && slices.Contains(valuedFlags, flag) {
			value, words = words[1], words[1:]
		}
		switch {
		case flag == "-n" || flag == "--name":
			c.Name, c.Unknown = value, value == ""
		case flag == "-p" || flag == "--prefix":
			c.Prefix, c.Unknown = value, value == ""
		case flag == "-r" || flag == "--root-prefix":
			c.Root = value
		case strings.HasPrefix(word, "-"):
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

// parseSource recognizes "source activate NAME", in which the script may also be given by its path.
func parseSource(script string, args []string) (Call, bool) {
	c := Call{Tool: "conda", Activate: true}
	if script != "activate" {
		dir, ok := strings.CutSuffix(script, "/bin/activate")
		if !ok {
			return Call{}, false
		}
		c.Root = dir
	}
	switch {
	case len(args) > 0:
		c.choose(args[0])
	case c.Root != "":
		c.Prefix, c.Root = c.Root, ""
	default:
		c.Name = "base"
	}
	return c, true
}

// choose records the argument of an activation, which is a name or a directory.
func (c *Call) choose(word string) {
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

// IsTool reports whether a name or path is that of one of the [Tools].
func IsTool(program string) bool { return slices.Contains(Tools, programName(program)) }

func programName(path string) string { return strings.TrimSuffix(filepath.Base(path), ".exe") }

// Locate returns the directory of the environment that a call selects on this machine, or "" if there is none.
// Relative paths start in dir.
func (c Call) Locate(dir string, getenv func(string) string) string {
	absolute := func(path string) string {
		if rest, ok := strings.CutPrefix(path, "~/"); ok {
			return filepath.Join(getenv("HOME"), rest)
		}
		if path == "" || filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}
	var found []string
	switch {
	case c.Prefix != "":
		found = environments(absolute(c.Prefix))
	case c.Name == "":
		found = environments(getenv("CONDA_PREFIX"))
	case c.Root != "":
		found = environments(inRoot(absolute(c.Root), c.Name))
	}
	if len(found) > 0 || c.Name == "" {
		return cmp.Or(found...)
	}
	// Starting conda takes about a second, so ask it only if the usual directories give no clear answer. A
	// script often activates an environment that only its cluster has.
	found = environments(c.candidates(getenv)...)
	if len(found) > 1 || len(found) == 0 && !c.Activate {
		found = append(environments(c.askTool(getenv)), found...)
	}
	return cmp.Or(found...)
}

// environments returns the distinct environments among dirs.
func environments(dirs ...string) (found []string) {
	seen := make(map[string]bool)
	for _, dir := range dirs {
		real, err := filepath.EvalSymlinks(dir)
		if err == nil && Is(dir) && !seen[real] {
			seen[real] = true
			found = append(found, filepath.Clean(dir))
		}
	}
	return found
}

// inRoot returns the directory of the named environment in a conda installation.
func inRoot(root, name string) string {
	if name == "base" {
		return root
	}
	return filepath.Join(root, "envs", name)
}

// candidates returns the directories in which the tools usually store the named environment.
func (c Call) candidates(getenv func(string) string) (dirs []string) {
	if getenv("CONDA_DEFAULT_ENV") == c.Name {
		dirs = append(dirs, getenv("CONDA_PREFIX"))
	}
	for _, dir := range slices.Concat(filepath.SplitList(getenv("CONDA_ENVS_PATH")), filepath.SplitList(getenv("CONDA_ENVS_DIRS"))) {
		dirs = append(dirs, filepath.Join(dir, c.Name))
	}
	roots := []string{getenv("MAMBA_ROOT_PREFIX")}
	if tool := c.Program(getenv); tool != "" {
		roots = append(roots, filepath.Dir(filepath.Dir(tool)))
	}
	if home := cmp.Or(getenv("HOME"), getenv("USERPROFILE")); home != "" {
		for _, name := range []string{".conda", "miniforge3", "miniconda3", "mambaforge", "anaconda3", "micromamba", ".local/share/mamba"} {
			roots = append(roots, filepath.Join(home, name))
		}
		registered, _ := os.ReadFile(filepath.Join(home, ".conda", "environments.txt")) // the file is optional
		for line := range strings.Lines(string(registered)) {
			if dir := strings.TrimSpace(line); filepath.Base(dir) == c.Name {
				dirs = append(dirs, dir)
			}
		}
	}
	for _, root := range roots {
		if root != "" {
			dirs = append(dirs, inRoot(root, c.Name))
		}
	}
	return dirs
}

// Program returns the path of the call's tool on this machine, or "" if it is not installed. The tool is often
// a shell function, whose program is not on the PATH.
func (c Call) Program(getenv func(string) string) string {
	for _, path := range []string{getenv("CONDA_EXE"), getenv("MAMBA_EXE")} {
		if programName(path) == c.Tool {
			return path
		}
	}
	return LookPath(c.Tool, getenv)
}

// LookPath returns the path of the named program on the PATH that getenv gives, or "" if there is none.
func LookPath(name string, getenv func(string) string) string {
	for _, dir := range filepath.SplitList(getenv("PATH")) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil && filepath.IsAbs(path) {
			return path
		}
	}
	return ""
}

// toolTimeout limits a query of a tool, and the activation scripts of an environment.
const toolTimeout = 30 * time.Second

// askTool returns the directory that the call's tool uses for the named environment, or "".
func (c Call) askTool(getenv func(string) string) string {
	if filepath.Base(c.Name) != c.Name {
		return "" // the tool might treat the name as a path, and run the activation scripts there
	}
	ctx, cancel := context.WithTimeout(context.Background(), toolTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Program(getenv), "run", "-n", c.Name, "printenv", "CONDA_PREFIX")
	cmd.WaitDelay = time.Second
	out, _ := cmd.Output() // a failure prints no directory
	text := strings.TrimSpace(string(out))
	return text[strings.LastIndex(text, "\n")+1:] // activation scripts may print lines before it
}
