package literals

import (
	"path"
	"slices"
	"strings"
)

// list returns the values of some expressions with commas between them.
func (f *codeFlow) list(tokens []token) (all []value) {
	if _, _, isList := cutAt(tokens, ","); !isList {
		return f.expression(tokens)
	}
	for _, item := range splitAt(tokens, ",") {
		all = union(all, f.expression(item))
	}
	return all
}

// group returns the values of a list, a dictionary or a block. One that follows an option such as -o is an output.
func (f *codeFlow) group(t token) (all []value) {
	option := ""
	for _, item := range splitAt(t.inner, ",;") {
		values := f.statement(item)
		if option != "" {
			values = named(option, values)
		}
		if len(all)+len(values) > maxValues {
			f.use(passed, values)
		}
		all = union(all, values)

		option = ""
		if len(item) == 1 && item[0].kind == stringToken && strings.HasPrefix(item[0].text, "-") {
			option = item[0].text
		}
	}
	return all
}

// bindLoops evaluates the loops in an expression. It returns the rest, which may use their variables.
func (f *codeFlow) bindLoops(tokens []token) []token {
	rest, loops, found := cutAt(tokens, "for")
	for found {
		var loop []token
		loop, loops, found = cutAt(loops, "for")

		var body []token
		if len(loop) > 0 && loop[0].isGroup("(") && !slices.ContainsFunc(loop, func(t token) bool { return t.isName("in") }) {
			body = loop[1:]
			loop = loop[0].inner
		}
		targets, items, _ := cutAt(loop, "in", "of", ":")
		items, condition, _ := cutAt(items, "if")
		f.assign(targets, "=", f.list(items))
		f.expression(condition)
		rest = slices.Concat(rest, body)
	}
	return rest
}

// expression returns the values of an expression. Those of its alternatives are united.
func (f *codeFlow) expression(tokens []token) (all []value) {
	tokens = f.bindLoops(tokens)

	var current []value
	operator := ""
	for len(tokens) > 0 {
		if t := tokens[0]; isOperatorOrKeyword(t) {
			if t.text != "$" && t.text != "not" {
				operator = t.text
			}
			tokens = tokens[1:]
			continue
		}

		var operand []value
		operand, tokens = f.operand(tokens)
		switch operator {
		case "/":
			current = f.join(current, operand)
		case "+", "*": // Julia joins strings with *
			f.use(extended, current)
			current = concat(current, "", operand)
		case "%":
			current = fill(current, "%s", operand)
		case "==", "!=", "in", "is":
			current = nil
		default:
			all = union(all, current)
			current = operand
		}
		operator = ""
	}
	return union(all, current)
}

func isOperatorOrKeyword(t token) bool {
	switch t.text {
	case "if", "elif", "else", "while", "with", "or", "and", "not", "in", "is", "as", "await", "new", "lambda":
		return t.kind == nameToken
	}
	return t.kind == operatorToken || t.kind == breakToken
}

// join returns the paths of names in directories.
func (f *codeFlow) join(dirs, names []value) []value {
	f.use(extended, dirs)
	return asPaths(concat(dirs, "/", names))
}

// fill replaces the first field of each format string, if the argument has a single value.
func fill(formats []value, field string, argument []value) []value {
	if len(argument) != 1 || !isKnown(argument) {
		return formats
	}
	filled := slices.Clone(formats)
	for i, v := range filled {
		if len(v.text)+len(argument[0].text) <= maxName {
			filled[i].text = strings.Replace(v.text, field, argument[0].text, 1)
			filled[i].isOutput = v.isOutput || argument[0].isOutput
		}
	}
	return filled
}

// operand evaluates a name, a string or a group, with the attributes, subscripts and calls that follow it.
func (f *codeFlow) operand(tokens []token) (values []value, rest []token) {
	first := tokens[0]
	rest = tokens[1:]
	isCalled := func() bool { return len(rest) > 0 && rest[0].isGroup("(") }

	var c callSite
	switch {
	case first.kind == stringToken:
		values = f.interpolate(first.text)
	case first.kind == groupToken:
		values = f.group(first)
	case isCalled():
		c.name = first.text
	default:
		values = f.get(first.text)
		c.name = first.text
	}

	for len(rest) > 0 {
		t := rest[0]
		isSelector := t.isOperator(".") || t.isOperator("$") || t.isOperator("::")
		switch {
		case t.isGroup("("):
			c.receiver = values
			c.arguments = t.inner
			values = f.call(c)
			c = callSite{}
			rest = rest[1:]
		case t.isGroup("["):
			f.group(t)
			key := keyOf(t)
			switch {
			case c.name == "environ" && key == "HOME":
				values = machineDir()
			case key != "":
				values = f.entry(key)
			}
			rest = rest[1:]
		case isSelector && len(rest) > 1 && rest[1].kind == nameToken:
			c.qualifier = c.name
			c.name = rest[1].text
			rest = rest[2:]
			if !isCalled() {
				values = f.attribute(values, c.qualifier, c.name)
			}
		default:
			return values, rest
		}
	}
	return values, nil
}

// attribute returns the values of an attribute of something that has the given values and name.
func (f *codeFlow) attribute(values []value, owner, name string) []value {
	switch {
	case owner == "os", owner == "sys":
		return nil
	case name == "parent":
		return parents(values)
	}
	return f.field(name)
}

func parents(values []value) (dirs []value) {
	for _, v := range values {
		v.text = path.Dir(v.text)
		if v.text != "." {
			dirs = append(dirs, v)
		}
	}
	return dirs
}

// interpolate returns the values of a string whose fields, such as {name}, ${name} and $name, may be known variables.
func (f *codeFlow) interpolate(text string) []value {
	if text == "" || len(text) > maxName {
		return nil
	}

	values := []value{{source: f.source}}
	for {
		before, field, after, found := cutField(text)
		for i := range values {
			values[i].text += before
		}
		if !found {
			return values
		}

		known := f.valuesOfField(field)
		if strings.HasPrefix(after, "/") {
			f.use(extended, known)
		}
		if !isKnown(known) {
			known = []value{{text: "{" + strings.ReplaceAll(field, "/", "") + "}"}}
		}
		values = concat(values, "", known)
		text = after
	}
}

// cutField splits a string around its first field.
func cutField(text string) (before, field, after string, found bool) {
	i := strings.IndexAny(text, "{$")
	if i < 0 {
		return text, "", "", false
	}
	rest := strings.TrimPrefix(text[i:], "$")

	switch {
	case strings.HasPrefix(rest, "{"):
		field, after, found = strings.Cut(rest[1:], "}")
	case strings.HasPrefix(rest, "("):
		field, after, found = strings.Cut(rest[1:], ")")
	default:
		field = rest[:nameLength(rest)]
		after = rest[len(field):]
		found = field != ""
	}
	if !found {
		return text, "", "", false
	}
	return text[:i], field, after, true
}

// valuesOfField returns the values of a field such as DATA, args.data or cfg['data'].
func (f *codeFlow) valuesOfField(field string) []value {
	if strings.ContainsAny(field, "(: ") {
		return nil
	}
	field = strings.TrimRight(field, `'"]`)
	if i := strings.LastIndexAny(field, `.'"`); i >= 0 {
		return f.field(field[i+1:])
	}
	if values := f.get(field); len(values) > 0 || !isSettingsName(f.source) {
		return values
	}
	return f.fields[field]
}
