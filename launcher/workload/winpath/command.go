package winpath

import (
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// takesEscapes lists the programs whose arguments often have escape sequences.
var takesEscapes = strings.Fields("awk echo egrep expr find gawk grep jq printf rg sed tr")

var (
	// beforeCode matches the options that are followed by code or by a regular expression.
	beforeCode = lazyregexp.New(`^(-[A-Za-z]{0,3}[ceE]|--eval|--regexp?)$`)
	// beforeClassPath matches the options of Java that are followed by a search path.
	beforeClassPath = lazyregexp.New(`^(-classpath|--class-path|--module-path|-Djava\.library\.path)$`)
	// javaTool matches the programs for which -cp is such an option.
	javaTool = lazyregexp.New(`(?i)(^|/)(java[cpw]?|javadoc|jdb|jdeps|jshell|(groovy|kotlin|scala)c?)(\.exe)?$`)
	// pythonVersion matches the option with which py, the launcher for Python on Windows, selects a version.
	pythonVersion = lazyregexp.New(`^-(3(?:\.\d+)?)$`)
)

// Command converts a program and its arguments. The result is shorter if the program has replaced the first arguments.
// A program that is given by its path keeps its name.
func (c *Converter) Command(words []string) []string {
	converted := []string{c.program(words[0])}
	args := words[1:]
	if converted[0] == "py" {
		converted[0] = "python3"
		if len(args) > 0 && pythonVersion.MatchString(args[0]) {
			converted[0] = "python" + args[0][1:]
			args = args[1:]
		}
	}

	c.noteCaseVariants(args)
	mayGuess := true
	for _, word := range args {
		previous := converted[len(converted)-1]
		mayGuess = mayGuess && !slices.Contains(takesEscapes, path.Base(previous))
		option, value, hasValue := strings.Cut(word, "=")
		switch {
		case beforeClassPath.MatchString(previous), previous == "-cp" && slices.ContainsFunc(converted, javaTool.MatchString):
			word = c.searchPath(word)
		case hasValue && beforeClassPath.MatchString(option):
			word = option + "=" + c.searchPath(value)
		case slices.Contains(converted, "run") && c.isCommonExe(word): // as in uv run python.exe
			word = withoutExe(word)
		default:
			word = c.argument(word, mayGuess && !beforeCode.MatchString(previous))
		}
		converted = append(converted, word)
	}
	return converted
}

// noteCaseVariants records the arguments that differ only in case from another one, as in mv IMG.JPG img.jpg. Their
// case is deliberate.
func (c *Converter) noteCaseVariants(args []string) {
	first := make(map[string]string) // by the lower-case form
	for _, arg := range args {
		folded := strings.ToLower(arg)
		if other, ok := first[folded]; !ok {
			first[folded] = arg
		} else if other != arg {
			c.caseVariants[other] = true
			c.caseVariants[arg] = true
		}
	}
}

// program converts the first word of a command.
func (c *Converter) program(word string) string {
	if c.isCommonExe(word) {
		return withoutExe(word)
	}
	if !strings.Contains(word, `\`) {
		return c.Argument(word)
	}

	// As in cmd.exe, the extension of a program is optional.
	for _, name := range []string{word, word + ".exe"} {
		if found, ok := c.disk.find(name); ok && len(found.missing) == 0 {
			return found.String()
		}
	}
	if word[0] == '\\' && !strings.Contains(word[1:], `\`) { // in a shell, \ls bypasses an alias
		return word
	}
	return Slashed(word)
}

// isCommonExe reports whether a word is a name such as python.exe, which stands for a program on the PATH.
func (c *Converter) isCommonExe(word string) bool {
	name := withoutExe(word)
	isName := name != word && !strings.ContainsAny(word, `\/`)
	return isName && (name == "py" || c.isCommon(name)) && !c.Exists(word)
}

func withoutExe(name string) string {
	if ext := path.Ext(name); strings.EqualFold(ext, ".exe") {
		return strings.TrimSuffix(name, ext)
	}
	return name
}
