package command

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// followMake adds the calls that make may run if it gets the given arguments. The result is incomplete, because
// make has built-in rules and can compute its commands.
func (a *analysis) followMake(s *scope, args []string) {
	dir := s.dirs[0]
	names := []string{"GNUmakefile", "makefile", "Makefile"}
	var goals []string
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-C" && i+1 < len(args):
			i++
			dir = pathIn(dir, args[i])
		case arg == "-f" && i+1 < len(args):
			i++
			names = []string{args[i]}
		case !notProgram.MatchString(arg) || arg == "run":
			goals = append(goals, arg)
		}
	}

	i := slices.IndexFunc(names, func(name string) bool { return isRegular(pathIn(dir, name)) })
	if i < 0 {
		return
	}
	path := pathIn(dir, names[i])
	key := path + unknown + strings.Join(goals, " ")
	if a.parsed[key] || len(a.parsed) == maxScripts {
		return
	}
	a.parsed[key] = true

	s.enter(dir)
	s.script = path
	s.conditional = true
	for _, line := range reachableRecipes(a.readMakefile(path, dir), goals) {
		a.addText(s.child(), line)
	}
}

// readMakefile returns the text of a makefile, followed by the files that it includes from dir.
func (a *analysis) readMakefile(path, dir string) string {
	read := func(path string) string {
		if a.mayRead != nil && !a.mayRead(path) {
			return ""
		}
		a.scripts = append(a.scripts, path)
		return ScriptText(path)
	}

	text := read(path)
	for _, m := range makeInclude.FindAllStringSubmatch(text, maxScripts) {
		text += "\n" + read(filepath.Join(dir, m[1]))
	}
	return text
}

var (
	makeInclude    = lazyregexp.New(`(?m)^-?include +(\S+)`)
	makeComment    = lazyregexp.New(`(?m)(^|\s)#.*$`)
	makeAssignment = lazyregexp.New(`^(?:export +|override +)?([\w.]+) *[:+?!]*= *(.*)`)
	makeReference  = lazyregexp.New(`\$[({][\w.]+[)}]`)
)

// A makeRule is a rule of a makefile, with its variables expanded.
type makeRule struct {
	targets, prerequisites []string
	recipe                 []string // shell command lines
}

// parseMakefile returns the rules of a makefile, and its default goal.
func parseMakefile(text string) (rules []makeRule, goal string) {
	lines := strings.Split(makeComment.ReplaceAllString(strings.ReplaceAll(text, "\\\n", " "), ""), "\n")

	values := map[string]string{"MAKE": "make"}
	for i, line := range lines {
		if m := makeAssignment.FindStringSubmatch(line); m != nil {
			values[m[1]] = strings.TrimSpace(values[m[1]] + " " + m[2])
			lines[i] = ""
		}
	}
	goal = values[".DEFAULT_GOAL"]

	expand := func(ref string) string {
		if value, isAssigned := values[ref[2:len(ref)-1]]; isAssigned {
			return value
		}
		return ref
	}
	for _, line := range lines {
		const passes = 4 // for variables that refer to other variables
		for pass := 0; pass < passes && len(line) <= maxValue; pass++ {
			line = makeReference.ReplaceAllStringFunc(line, expand)
		}

		targets, prerequisites, isRule := strings.Cut(line, ":")
		switch {
		case strings.HasPrefix(line, "\t") && len(rules) > 0:
			last := &rules[len(rules)-1]
			last.recipe = append(last.recipe, strings.ReplaceAll(strings.TrimLeft(line, "\t @+-"), "$$", "$"))
		case isRule:
			rules = append(rules, makeRule{targets: strings.Fields(targets), prerequisites: strings.Fields(prerequisites)})
			if goal == "" && !strings.ContainsAny(targets, "%$") && !strings.HasPrefix(targets, ".") {
				goal, _, _ = strings.Cut(targets, " ")
			}
		}
	}
	return rules, goal
}

// reachableRecipes returns the command lines of a makefile that make may run for the goals. No goals mean the default
// goal. It includes every rule whose targets are patterns or are computed, and all rules if a goal is unknown.
func reachableRecipes(makefile string, goals []string) (lines []string) {
	rules, defaultGoal := parseMakefile(makefile)
	if len(goals) == 0 {
		goals = []string{defaultGoal}
	}

	const always = "%"
	byTarget := make(map[string][]makeRule)
	for _, rule := range rules {
		for _, target := range rule.targets {
			if strings.ContainsAny(target, "%$") {
				target = always
			}
			byTarget[target] = append(byTarget[target], rule)
		}
	}
	if slices.ContainsFunc(goals, func(goal string) bool { return byTarget[goal] == nil }) {
		byTarget = map[string][]makeRule{always: rules}
	}

	for queue := append(slices.Clip(goals), always); len(queue) > 0; queue = queue[1:] {
		for _, rule := range byTarget[queue[0]] {
			lines = append(lines, rule.recipe...)
			queue = append(queue, rule.prerequisites...)
		}
		delete(byTarget, queue[0])
	}
	return lines
}
