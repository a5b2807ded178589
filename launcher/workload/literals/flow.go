package literals

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// variables holds the values of the variables in one scope.
type variables map[string]*variable

type variable struct {
	values []value
	isUsed bool // since the last assignment
}

// set assigns a variable. Values that have not been used remain, because the assignments may be in different branches.
func (vars variables) set(name string, values []value) {
	if old := vars[name]; old != nil && !old.isUsed {
		values = union(old.values, values)
	}
	vars[name] = &variable{values: values}
}

func (vars variables) get(name string) (values []value, ok bool) {
	v := vars[name]
	if v == nil {
		return nil, false
	}
	v.isUsed = true
	return v.values, true
}

// A function is a function that a Python script defines.
type function struct {
	name       string
	parameters []string
	arguments  map[string][]value // the values that the calls give to each parameter
	results    []value
}

// A scope is the body of a function.
type scope struct {
	function *function
	indent   int // of the definition
	locals   variables
}

// A codeFlow follows the strings of scripts through their variables and functions, to the calls that use them as paths. It
// knows things by their last name alone, so config.DATA, self.DATA and DATA are one variable.
type codeFlow struct {
	given    map[string][]value // see [search.givenValues]
	topNames map[string]bool    // see [search.topNames]

	globals   variables
	fields    map[string][]value // attributes, and the values of keys and options
	functions map[string]*function
	effects   map[[2]string]effect
	dirs      []value // the directories into which the program changes

	statements int                // the number that have been evaluated
	clock      int                // counts the evaluations of blocks
	changedAt  map[string]int     // when each name has last got a new value
	lastChange int                // the latest of those times
	everGlobal map[string][]value // the paths that each global variable has had

	// These describe the current statement.
	block  *block
	source string
	scopes []scope
	label  string // the name before the latest colon that ended a line, such as output in a Snakefile
}

func newCodeFlow(given map[string][]value, topNames map[string]bool) *codeFlow {
	return &codeFlow{
		given:      given,
		topNames:   topNames,
		globals:    make(variables),
		fields:     make(map[string][]value),
		changedAt:  make(map[string]int),
		everGlobal: make(map[string][]value),
		effects:    make(map[[2]string]effect),
		functions:  make(map[string]*function),
	}
}

// maxShared limits the values of a parameter, a result or an attribute, which collect those of many statements.
const maxShared = 20

// share adds values to those of a parameter, a result or an attribute. Most strings of a large program are no paths, and
// would spread through all of it. A value therefore counts as unknown unless it starts with the name of a file.
func (f *codeFlow) share(known, values []value) []value {
	if len(values) == 0 {
		return union(known, anyText())
	}
	for _, v := range values {
		first, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(v.text, computed+"/"), "./"), "/")
		isPath := f.topNames[first] || strings.HasPrefix(v.text, "../") || (v.isPath && fileName.MatchString(v.text))
		isNew := !slices.Contains(known, v)
		if isPath && isNew && len(known) >= maxShared {
			f.use(passed, []value{v})
			isPath = false
		}
		if !isPath {
			v = value{text: computed}
		}
		known = union(known, []value{v})
	}
	return known
}

// fileName matches a name with an extension.
var fileName = lazyregexp.New(`^[\w/*-]+\.[a-zA-Z]\w{0,6}$`)

// statement evaluates a statement or an element of a list, and returns its values.
func (f *codeFlow) statement(tokens []token) []value {
	indent, tokens := cutIndent(tokens)
	if len(tokens) == 0 {
		return nil
	}

	if tokens[0].kind == nameToken {
		switch tokens[0].text {
		case "import", "from":
			return nil
		case "return", "yield":
			f.addResults(f.list(tokens[1:]))
			return nil
		case "def", "for", "if", "elif", "else", "while", "with", "try", "except", "class":
			head, body, _ := cutAt(tokens, ":")
			f.head(head, indent)
			if _, _, isNested := cutAt(body, ":"); isNested { // a hostile line must not recurse deeply
				return f.expression(body)
			}
			return f.statement(body)
		}
	}

	if target, rest, isAssignment := cutAt(tokens, "=", "<-", ":=", "+=", "/="); isAssignment {
		values := f.list(rest)
		isDefault := len(f.scopes) == 0 && len(target) == 1 && len(rest) == 1 && rest[0].kind == stringToken
		if isDefault && f.given[target[0].text] != nil {
			values = f.given[target[0].text]
		}
		f.assign(target, tokens[len(target)].text, values)
		return nil
	}

	isEntry := len(tokens) > 1 && (tokens[1].isOperator(":") || tokens[1].isOperator("=>"))
	switch {
	case isEntry && len(tokens) == 2:
		f.label = tokens[0].text
		return nil
	case isEntry:
		return f.addEntry(tokens[0].text, f.list(tokens[2:]))
	}
	return f.list(tokens)
}

// head evaluates the start of a compound statement.
func (f *codeFlow) head(tokens []token, indent int) {
	isDefinition := tokens[0].isName("def") && len(tokens) > 2
	if !isDefinition {
		f.expression(tokens)
		return
	}

	name := tokens[1].text
	if f.functions[name] == nil {
		f.functions[name] = &function{name: name, arguments: make(map[string][]value)}
		f.change(definitionOf(name))
	}
	f.dependOn(argumentsOf(name))
	fn := f.functions[name]
	fn.parameters = nil

	locals := make(variables)
	for _, parameter := range splitAt(tokens[2].inner, ",") {
		if len(parameter) == 0 || parameter[0].isName("self") || parameter[0].isName("cls") {
			continue
		}
		name := parameter[0].text
		_, fallback, _ := cutAt(parameter, "=")
		if values := f.expression(fallback); len(values) > 0 {
			fn.arguments[name] = union(fn.arguments[name], named(name, values))
		}
		locals.set(name, fn.arguments[name])
		if parameter[0].kind == nameToken {
			fn.parameters = append(fn.parameters, name)
		}
	}
	f.scopes = append(f.scopes, scope{function: fn, indent: indent, locals: locals})
}

// addResults records the values that the current function returns.
func (f *codeFlow) addResults(values []value) {
	if len(f.scopes) == 0 {
		f.use(passed, values)
		return
	}
	fn := f.scopes[len(f.scopes)-1].function
	fn.results = f.extend(fn.name, fn.results, values)
}

// extend is like [codeFlow.share], and records a change of the given name.
func (f *codeFlow) extend(name string, known, values []value) []value {
	all := f.share(known, values)
	if len(all) > len(known) && isKnown(all) {
		f.change(name)
	}
	return all
}

// assign gives values to the targets of an assignment or a loop.
func (f *codeFlow) assign(targets []token, operator string, values []value) {
	targets, _, _ = cutAt(targets, ":") // a type follows
	for _, target := range splitAt(targets, ",") {
		if len(target) == 0 {
			continue
		}

		last := target[len(target)-1]
		isAttribute := len(target) > 2 && (target[len(target)-2].isOperator(".") || target[len(target)-2].isOperator("$"))
		isVariable := last.kind == nameToken && !isAttribute
		switch {
		case isVariable && operator == "+=":
			f.set(last.text, union(concat(f.get(last.text), "", values), values)) // a string or a list
		case isVariable && operator == "/=":
			f.set(last.text, f.join(f.get(last.text), values))
		case isVariable:
			f.set(last.text, values)
		case last.kind == nameToken:
			f.addField(last.text, values)
		default:
			f.addEntry(keyOf(last), values)
		}
	}
}

func (f *codeFlow) set(name string, values []value) {
	values = named(name, values)
	if len(f.scopes) > 0 {
		f.scopes[len(f.scopes)-1].locals.set(name, values)
		return
	}

	f.globals.set(name, values)
	if isKnown(values) {
		f.everGlobal[name] = f.extend(name, f.everGlobal[name], values)
	}
}

func (f *codeFlow) get(name string) []value {
	for _, s := range slices.Backward(f.scopes) {
		if values, ok := s.locals.get(name); ok {
			return values
		}
	}
	f.dependOn(name)
	values, _ := f.globals.get(name)
	return values
}

func (f *codeFlow) addField(name string, values []value) []value {
	values = named(name, values)
	if isKnown(values) {
		f.fields[name] = f.extend(name, f.fields[name], values)
	}
	return values
}

// addEntry records the values of a key in a dictionary, and returns them. They count even if no script uses the key.
func (f *codeFlow) addEntry(key string, values []value) []value {
	values = f.addField(key, values)
	f.use(configured, values)
	return values
}

// addSetting is like [codeFlow.addEntry] for an option or a key of a configuration file. The command may override it.
func (f *codeFlow) addSetting(key string, values []value) {
	if given := f.given[key]; given != nil {
		values = named(key, given)
	} else {
		values = named(key, values)
		f.use(configured, values)
	}

	if all := union(f.fields[key], values); len(all) > len(f.fields[key]) {
		f.fields[key] = all
		f.change(key)
	}
}

// entry returns the values of a key. If the command gives it one, an unknown value is probably a copy of that.
func (f *codeFlow) entry(key string) []value {
	f.dependOn(key)
	if given := f.given[key]; len(given) == 1 && isKnown(given) {
		return slices.DeleteFunc(slices.Clone(f.fields[key]), func(v value) bool { return v.text == computed })
	}
	return f.fields[key]
}

// field returns the values of an attribute or a key. It may be a variable of a module or a class, or a property.
func (f *codeFlow) field(name string) []value {
	values := f.entry(name)
	if v := f.globals[name]; v != nil && len(values) == 0 {
		values = v.values
	}
	if fn := f.functions[name]; fn != nil {
		values = union(values, fn.results)
	}
	return values
}

// keyOf returns the string in a subscript such as ["data"] or [["data"]], or "".
func keyOf(t token) string {
	for t.kind == groupToken && len(t.inner) == 1 {
		t = t.inner[0]
	}
	if t.kind != stringToken {
		return ""
	}
	return t.text
}
