package literals

import (
	"maps"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// variableUses collects what the files of a program do with environment variables. The maps of reads have the first file
// that reads each variable.
type variableUses struct {
	byShell  map[string]string // read by a shell script before it sets them
	byCode   map[string]string // read by a script in another language
	assigned map[string]bool
}

func newVariableUses() variableUses {
	return variableUses{byShell: make(map[string]string), byCode: make(map[string]string), assigned: make(map[string]bool)}
}

// fromCaller returns [Paths].Variables. The order in which the files run is unknown, so a variable that one of them sets
// counts only if a shell script is known to read it first.
func (u variableUses) fromCaller() map[string]string {
	reads := maps.Clone(u.byCode)
	maps.DeleteFunc(reads, func(name, _ string) bool { return u.assigned[name] })
	maps.Copy(reads, u.byShell)
	return reads
}

func addRead(reads map[string]string, name, source string) {
	if _, isKnown := reads[name]; !isKnown && syntax.ValidName(name) && len(reads) < maxNames {
		reads[name] = source
	}
}

// addShell adds the variables of a shell script or command line, given as text and in parsed form.
func (u variableUses) addShell(text string, file *syntax.File, source string) {
	for _, name := range jobscript.Uses(text, ".", true, func(string) string { return "" }).Variables {
		addRead(u.byShell, name, source)
	}
	for node := range syntax.Preorder(file) {
		if n, ok := node.(*syntax.Assign); ok && n.Name != nil && !n.Naked {
			u.assigned[n.Name.Value] = true
		}
	}
}

var (
	// variableAccess matches the code before a string that is the name of a variable.
	variableAccess = lazyregexp.New(`(?:\b(?:environ|ENV|[pP]rocess\.env|params\.env)\s*[\[{]|\b(?:environ\.(?:get|setdefault)|ENV\.fetch|[gG]etenv|LookupEnv)\(|` +
		`\b(?:get|haskey)\(\s*ENV\s*,)\s*$`)
	// variableTest matches the code after such a string, in Python's test whether the variable is set.
	variableTest = lazyregexp.New(`^\s*(?:not\s+)?in\s+(?:os\.)?environ\b`)
	// assignment matches the code after such a string, if it sets the variable.
	assignment = lazyregexp.New(`^\s*[\]}]?\s*=[^=~]`)
	// unquotedVariable matches the names that JavaScript and Perl write without quotes.
	unquotedVariable = lazyregexp.New(`(?:\bprocess\.env\.|\$ENV\{)(\w+)`)
)

// maxContext is the number of bytes on each side of a name in which those patterns are searched.
const maxContext = 40

// addCode adds the variables of a script in another language. The arguments are the results of [splitCode].
func (u variableUses) addCode(code string, texts []literal, source string) {
	add := func(name, after string) {
		if assignment.MatchString(after) {
			u.assigned[name] = true
		} else {
			addRead(u.byCode, name, source)
		}
	}
	following := func(at int) string { return code[at:min(len(code), at+maxContext)] }

	for _, t := range texts {
		if !syntax.ValidName(t.text) {
			continue
		}
		before := code[max(0, t.at-maxContext):t.at]
		after := following(t.at + len(`""`))
		mayMatch := strings.Contains(strings.ToLower(before+after), "env") // much faster than the patterns
		if mayMatch && (variableAccess.MatchString(before) || variableTest.MatchString(after)) {
			add(t.text, after)
		}
	}

	if strings.Contains(code, "process.env.") || strings.Contains(code, "$ENV{") {
		for _, m := range unquotedVariable.FindAllStringSubmatchIndex(code, -1) {
			add(code[m[2]:m[3]], following(m[3]))
		}
	}
}
