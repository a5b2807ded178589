package packages

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// wordPattern matches a word of a shell script that may be a program or a path.
const wordPattern = `[^\s"'=:;,&|<>()@\x60]+`

var (
	scriptWord = lazyregexp.New(wordPattern)
	comment    = lazyregexp.New(`(?m)(^|\s)#([^!].*)?$`)
	// shellScript matches the first line of a shell script.
	shellScript = lazyregexp.New(`\A#!.*[/ ](ba|da|k|z|c|tc)?sh\b`)
)

// wordsOf returns the distinct words of a shell script, in order.
func wordsOf(text string) []string {
	seen := make(map[string]bool)
	return slices.DeleteFunc(scriptWord.FindAllString(text, -1), func(word string) bool {
		again := seen[word]
		seen[word] = true
		return again
	})
}

// commandText returns the command, followed by [Options.scriptsText].
func (o *Options) commandText() string { return o.callsText() + o.scriptsText() }

// callsText returns the command, its simple commands and its programs, one on each line.
func (o *Options) callsText() string {
	lines := slices.Clone(o.Starts)
	for _, words := range append([][]string{o.Command}, o.Calls...) {
		lines = append(lines, strings.Join(words, " "))
	}
	return strings.Join(lines, "\n") + "\n"
}

// Limits on the files that are searched for the programs that a command starts.
const (
	maxScripts     = 200
	maxScriptBytes = 1 << 20
)

// scriptsText returns the text of the shell scripts and the rules of make that the command may run, without
// comments. For a script in another language, it includes only the first line.
func (o *Options) scriptsText() string {
	if o.scripts != nil {
		return *o.scripts
	}
	texts := []string{o.callsText()}
	seen := make(map[string]bool)
	add := func(text string) {
		text = comment.ReplaceAllString(text, "")
		if text != "" && !seen[text] {
			seen[text] = true
			texts = append(texts, text)
		}
	}
	for i := 0; i < len(texts) && i < maxScripts; i++ {
		for _, m := range makeCall.FindAllStringSubmatch(texts[i], -1) {
			add(o.recipesOf(strings.Fields(m[1])))
		}
		for _, word := range wordsOf(texts[i]) {
			if name := recipeFiles[word]; name != "" {
				add(readScript(o.nearest(name)))
			}
			if filepath.Base(word) == "activate" {
				continue
			}
			if file := absolute(o.Dir, word); isFile(file) {
				add(commandsIn(file))
			} else if start := unknownStart.FindString(word); start != "" {
				add(commandsIn(filepath.Join(o.Dir, word[len(start):])))
			}
		}
	}
	all := strings.Join(texts[1:], "\n")
	o.scripts = &all
	return all
}

// recipeFiles maps a program to the file that has its commands.
var recipeFiles = map[string]string{"just": "justfile", "ninja": "build.ninja"}

// readScript returns the text of a small regular file, and "" for any other file.
func readScript(file string) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxScriptBytes {
		return ""
	}
	text, _ := readSmall(file) // the program reports an unreadable script
	return string(text)
}

// commandsIn returns the text of a shell script, or the "#!" line of another script.
func commandsIn(file string) string {
	text := readScript(file)
	if shellScript.MatchString(text) || slices.Contains([]string{".sh", ".bash", ".sbatch", ".slurm"}, filepath.Ext(file)) {
		return text
	}
	if first, _, _ := strings.Cut(text, "\n"); strings.HasPrefix(first, "#!") {
		return first
	}
	return ""
}

// shellBuiltins lists the commands of a shell that are not on the PATH.
var shellBuiltins = strings.Fields(`. : alias break cd command continue declare eval exec exit export local module ml popd pushd read return set
	shift shopt source srun time trap ulimit umask unset wait`)

// usesPython reports whether the command may run Python. For a shell or make, that requires a mention of Python
// in the commands that it runs, or a program that only a package can provide.
func (o *Options) usesPython() bool {
	switch language := o.language(); {
	case language == python:
		return true
	case language != either:
		return false
	}
	env := cmp.Or(o.activeEnvironment(), o.projectEnvironment())
	isPython := func(word string) bool {
		return languageOf(word) == python || slices.Contains([]string{"pip", "pip3", "snakemake"}, word) || env != "" && isFile(filepath.Join(binOf(env), word))
	}
	return o.startsUnknownProgram() || len(o.namedEnvironments()) > 0 || slices.ContainsFunc(wordsOf(o.commandText()), isPython)
}

// startsUnknownProgram reports whether a shell or make may start a program that is not on this machine's PATH.
func (o *Options) startsUnknownProgram() bool {
	if len(o.Calls) == 0 || slices.Equal(o.Command, []string{"sh"}) { // the commands are unknown, as for a job from sbatch
		return true
	}
	isUnknown := func(program string) bool {
		isName := !strings.ContainsAny(program, "/ \t\n")
		return program == "" || isName && !slices.Contains(shellBuiltins, program) && !isFile(filepath.Join(o.Dir, program)) && o.programPath(program) == ""
	}
	return slices.ContainsFunc(o.Calls, func(words []string) bool { return len(words) > 0 && isUnknown(words[0]) })
}

// makeCall matches a call of make, and captures its arguments.
var makeCall = lazyregexp.New(`(?m)(?:^|[\s;&|(@])g?make((?: [^;&|)\n]*)?)(?:$|[;&|)])`)

// recipesOf returns the commands that make may run if it gets the given arguments.
func (o *Options) recipesOf(args []string) string {
	dir, names := o.Dir, []string{"GNUmakefile", "makefile", "Makefile"}
	var goals []string
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-C" && i+1 < len(args):
			i++
			dir = absolute(dir, args[i])
		case arg == "-f" && i+1 < len(args):
			i++
			names = []string{args[i]}
		case !strings.HasPrefix(arg, "-") && !strings.Contains(arg, "=") && strings.Trim(arg, "0123456789") != "":
			goals = append(goals, arg)
		}
	}
	for _, name := range names {
		text := readScript(absolute(dir, name))
		if text == "" {
			continue
		}
		for _, m := range makeInclude.FindAllStringSubmatch(text, -1) {
			text += "\n" + readScript(absolute(dir, m[1]))
		}
		return reachableRecipes(text, goals)
	}
	return ""
}

var (
	makeInclude    = lazyregexp.New(`(?m)^-?include +(\S+)`)
	makeAssignment = lazyregexp.New(`^(?:export +|override +)?([\w.]+) *[:+?!]*= *(.*)`)
	makeReference  = lazyregexp.New(`\$[({][\w.]+[)}]`)
)

// reachableRecipes returns the rules of a makefile that make may use for the goals, with the variables expanded.
// No goals mean the default goal. It includes every rule whose targets are patterns or are computed, and all rules
// if a goal is unknown.
func reachableRecipes(makefile string, goals []string) string {
	makefile = comment.ReplaceAllString(strings.ReplaceAll(makefile, "\\\n", " "), "")
	values := map[string]string{"MAKE": "make"}
	var rules []string
	for line := range strings.SplitSeq(makefile, "\n") {
		m := makeAssignment.FindStringSubmatch(line)
		switch {
		case m != nil:
			values[m[1]] = strings.TrimSpace(values[m[1]] + " " + m[2])
		case strings.Contains(line, ":") && line[0] != '\t', strings.HasPrefix(line, "define "), len(rules) == 0:
			rules = append(rules, line)
		default:
			rules[len(rules)-1] += "\n" + line
		}
	}
	byTarget := make(map[string][]string)
	first := values[".DEFAULT_GOAL"]
	const always = "%"
	for _, rule := range rules {
		const maxDepth = 4 // of variables that refer to other variables
		for range maxDepth {
			rule = makeReference.ReplaceAllStringFunc(rule, func(ref string) string { return cmp.Or(values[ref[2:len(ref)-1]], ref) })
		}
		targets, _, _ := strings.Cut(rule, ":")
		if strings.ContainsAny(targets, "%$\n") {
			targets = always
		}
		for _, target := range strings.Fields(targets) {
			byTarget[target] = append(byTarget[target], rule)
			if first == "" && target != always && target[0] != '.' {
				first = target
			}
		}
	}
	if len(goals) == 0 {
		goals = []string{first}
	}
	if slices.ContainsFunc(goals, func(goal string) bool { return byTarget[goal] == nil }) {
		return makefile
	}
	var text strings.Builder
	for goals = append(slices.Clip(goals), always); len(goals) > 0; goals = goals[1:] {
		for _, rule := range byTarget[goals[0]] {
			text.WriteString(rule + "\n")
			goals = append(goals, wordsOf(rule)...)
		}
		delete(byTarget, goals[0])
	}
	return text.String()
}
