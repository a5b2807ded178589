package julia

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// A Call is a parsed command line of julia.
type Call struct {
	Channel   string // the argument that selects a version with juliaup, such as "+1.10"
	Project   string // the value of --project; "@." if the option has none
	Script    string // the path of the program
	NoStartup bool   // startup.jl is not run
	NoProgram bool   // julia only prints its version or help
}

// optionsWithValue lists the options of julia whose value may be the next argument.
var optionsWithValue = strings.Fields(`-e --eval -E --print -L --load -t --threads -p --procs -J --sysimage -C --cpu-target -H --home
	-m --module --machine-file --gcthreads --heap-size-hint --startup-file --history-file --color --banner --depwarn --check-bounds
	--compile --compiled-modules --pkgimages --inline --math-mode --handle-signals --warn-overwrite --bind-to`)

// ParseCall parses the arguments of julia.
func ParseCall(args []string) (c Call) {
	if len(args) > 0 && strings.HasPrefix(args[0], "+") {
		c.Channel = args[0]
		args = args[1:]
	}
	for i := 0; i < len(args); i++ {
		if !strings.HasPrefix(args[i], "-") && args[i] != "" { // an empty argument stands for a shell expansion
			c.Script = args[i]
			break
		}
		option, value, hasValue := strings.Cut(args[i], "=")
		if !hasValue && slices.Contains(optionsWithValue, option) && i+1 < len(args) {
			i++
			value = args[i]
		}
		switch option {
		case "--project":
			c.Project = value
			if !hasValue {
				c.Project = "@."
			}
		case "-v", "--version", "-h", "--help":
			c.NoProgram = true
		case "--startup-file":
			c.NoStartup = value == "no"
		}
	}
	return c
}

var (
	importStatement = lazyregexp.New(`\b(?:using|import)[ \t]+((?:[\w.]+\s*,\s*)*\w+)`)
	activateCall    = lazyregexp.New(`\b(?:quick)?activate\b(?:\("([^"$]+)"\s*[);,])?`)
)

// Imports returns the names of the packages in the using and import statements of Julia code.
func Imports(code string) (names []string) {
	for _, m := range importStatement.FindAllStringSubmatch(code, -1) {
		for module := range strings.SplitSeq(m[1], ",") {
			name, _, _ := strings.Cut(strings.TrimSpace(module), ".")
			names = append(names, name)
		}
	}
	return names
}

// Activations returns the directories that Julia code passes to Pkg.activate or a similar function. An
// element is empty if the argument is not a literal string.
func Activations(code string) (dirs []string) {
	for _, m := range activateCall.FindAllStringSubmatch(code, -1) {
		dirs = append(dirs, m[1])
	}
	return dirs
}
