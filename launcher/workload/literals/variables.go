package literals

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// variableUses collects the environment variables that the files of a program read and assign.
type variableUses struct {
	reads    map[string]string // see [Paths].Variables
	assigned map[string]bool   // see [Paths].Assigned
}

func (u variableUses) addRead(name, source string) {
	if _, isKnown := u.reads[name]; !isKnown && syntax.ValidName(name) && len(u.reads) < maxNames {
		u.reads[name] = source
	}
}

// addShell adds the variables of a shell script or command line.
func (u variableUses) addShell(script *syntax.File, source string) {
	for node := range syntax.Preorder(script) {
		switch n := node.(type) {
		case *syntax.Assign:
			if n.Name != nil && !n.Naked && !slices.Contains(expandedIn(n), n.Name.Value) { // unlike N=${N:-10}
				u.assigned[n.Name.Value] = true
			}
		case *syntax.WordIter:
			u.assigned[n.Name.Value] = true
		case *syntax.CallExpr:
			for _, name := range assignedBy(n) {
				u.assigned[name] = true
			}
		}
	}
	for _, name := range expandedIn(script) {
		u.addRead(name, source)
	}
}

// expandedIn returns the names of the variables whose values some shell code uses.
func expandedIn(code syntax.Node) (names []string) {
	for node := range syntax.Preorder(code) {
		switch n := node.(type) {
		case *syntax.ParamExp:
			if n.Param != nil {
				names = append(names, n.Param.Value)
			}
		case *syntax.CallExpr:
			if len(n.Args) > 1 && n.Args[0].Lit() == "printenv" {
				names = append(names, n.Args[1].Lit())
			}
		case *syntax.ArithmExp, *syntax.ArithmCmd, *syntax.CStyleLoop: // a variable needs no $ there
			for inner := range syntax.Preorder(n) {
				if word, ok := inner.(*syntax.Lit); ok {
					names = append(names, word.Value)
				}
			}
		}
	}
	return names
}

// assignedBy returns the variables that a call of env or read sets, and possibly other words.
func assignedBy(call *syntax.CallExpr) (names []string) {
	if len(call.Args) == 0 || !slices.Contains([]string{"env", "read"}, call.Args[0].Lit()) {
		return nil
	}
	for _, word := range call.Args[1:] {
		name, _, _ := strings.Cut(patternOf(word.Parts), "=")
		names = append(names, name)
	}
	return names
}

// accessors lists the code that can precede a string which is the name of a variable.
var accessors = strings.Fields(`environ[ environ.get( environ.setdefault( environ.pop( getenv( Getenv( LookupEnv(
	ENV[ ENV{ ENV.fetch( get(ENV, haskey(ENV, process.env[ params.env[`)

// endsWithAccessor reports whether some code ends with one of the accessors, as a whole word.
func endsWithAccessor(code string) bool {
	code = strings.TrimRight(code, " \t\n")
	return slices.ContainsFunc(accessors, func(accessor string) bool {
		before, hasAccessor := strings.CutSuffix(code, accessor)
		last, _ := utf8.DecodeLastRuneInString(before)
		continuesName := last == '_' || unicode.IsLetter(last) || unicode.IsDigit(last)
		return hasAccessor && !continuesName
	})
}

var (
	// variableTest matches the code after the name of a variable, in Python's test whether the variable is set.
	variableTest = lazyregexp.New(`^\s*(?:not\s+)?in\s+(?:os\.)?environ\b`)
	// assignment matches the code after such a name, if it sets the variable.
	assignment = lazyregexp.New(`^\s*[\]}]?\s*=[^=~]`)
	// unquotedVariable matches the names that JavaScript and Perl write without quotes.
	unquotedVariable = lazyregexp.New(`(?:\bprocess\.env\.|\$ENV\{)(\w+)`)
)

// maxContext is the number of bytes after a name in which those patterns are searched.
const maxContext = 40

// addCode adds the variables of a script in another language. The arguments are the results of [splitCode].
func (u variableUses) addCode(code string, texts []literal, source string) {
	add := func(name, after string) {
		if assignment.MatchString(after) {
			u.assigned[name] = true
		} else {
			u.addRead(name, source)
		}
	}
	following := func(at int) string { return code[at:min(len(code), at+maxContext)] }

	for _, t := range texts {
		if !syntax.ValidName(t.text) {
			continue
		}
		after := following(t.at + len(`""`))
		if endsWithAccessor(code[:t.at]) || variableTest.MatchString(after) {
			add(t.text, after)
		}
	}

	if strings.Contains(code, "process.env.") || strings.Contains(code, "$ENV{") {
		for _, m := range unquotedVariable.FindAllStringSubmatchIndex(code, -1) {
			add(code[m[2]:m[3]], following(m[3]))
		}
	}
}
