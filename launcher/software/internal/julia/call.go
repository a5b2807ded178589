package julia

import (
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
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

	expanded := false // an earlier argument is a shell expansion, which may be the script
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
		case "":
			expanded = true
		case "--project":
			c.Project = value
			if !hasValue {
				c.Project = "@."
			}
		case "-v", "--version", "-h", "--help":
			c.NoProgram = c.NoProgram || !expanded
		case "--startup-file":
			c.NoStartup = value == "no" && !expanded
		}
	}
	return c
}

// literalPath matches a string without interpolation, or a call of joinpath with such strings after an
// optional @__DIR__.
const literalPath = `"[^"$]+"|joinpath\((?:\s*@__DIR__(?:\(\))?\s*,)?(?:\s*"[^"$]+"\s*,?)+\)`

var (
	importStatement = lazyregexp.New(`\b(?:using|import)[ \t]+((?:[\w.]+\s*,\s*)*\w+)`)
	activateCall    = lazyregexp.New(`\b(?:quick)?activate\b(?:\(\s*(` + literalPath + `)\s*[);,]([^)\n]*\bshared\s*=\s*true)?)?`)
	includeCall     = lazyregexp.New(`\binclude\(\s*(` + literalPath + `)\s*\)`)
	knownArgument   = lazyregexp.New(`^\s*(?:` + literalPath + `|@__DIR__|dirname\(@__DIR__\)|pwd\(\))?(?:\(\))?\s*[);,]`)
	comment         = lazyregexp.New(`#.*`)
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

// Includes returns the literal paths that Julia code passes to include. A relative path starts at the directory
// of the code's file.
func Includes(code string) (paths []string) {
	for _, m := range includeCall.FindAllStringSubmatch(code, -1) {
		paths = append(paths, joinLiterals(m[1]))
	}
	return paths
}

// Activations returns the environments that Julia code passes to Pkg.activate or a similar function. An element
// is a directory, "@NAME" for a shared environment, or empty if the argument is not a literal path.
func Activations(code string) (names []string) {
	for _, m := range activateCall.FindAllStringSubmatch(code, -1) {
		name := joinLiterals(m[1])
		if m[2] != "" {
			name = "@" + name
		}
		names = append(names, name)
	}
	return names
}

// ComputesActivation reports whether Julia code passes a computed path to Pkg.activate. The directory of the
// code's file and its parent do not count as computed.
func ComputesActivation(code string) bool {
	for _, rest := range strings.Split(comment.ReplaceAllString(code, ""), "Pkg.activate(")[1:] {
		if !knownArgument.MatchString(rest) {
			return true
		}
	}
	return false
}

// joinLiterals returns the path that an expression of the form literalPath stands for.
func joinLiterals(expression string) string {
	var parts []string
	for i, part := range strings.Split(expression, `"`) {
		if i%2 == 1 {
			parts = append(parts, part)
		}
	}
	return path.Join(parts...)
}
