package literals

import (
	"path"
	"slices"
	"strconv"
	"strings"
)

// list returns the value of an expression, or of several with commas between them.
func (t *trace) list(tokens []token) value {
	if _, _, isList := cutAt(tokens, ","); !isList || isComprehension(tokens) {
		return t.expression(tokens)
	}
	return t.items(tokens)
}

func isComprehension(tokens []token) bool {
	_, _, hasLoop := cutAt(tokens, "for")
	return hasLoop
}

// items returns the list of some expressions with commas between them.
func (t *trace) items(tokens []token) value {
	var items []value
	for _, item := range splitAt(tokens, ",") {
		if len(item) == 0 {
			continue
		}
		v := t.expression(item)
		if item[0].isOperator("*") && v.isList {
			items = append(items, v.items...)
		} else {
			items = append(items, v)
		}
	}
	if items == nil { // the program will fill it
		return value{}
	}
	return listValue(items)
}

// expression evaluates an expression. It splits it at the operator that binds least.
func (t *trace) expression(tokens []token) value {
	for len(tokens) > 0 && tokens[0].kind == breakToken {
		tokens = tokens[1:]
	}
	if len(tokens) == 0 || !t.enter(1+len(tokens)/8) {
		return value{}
	}
	defer t.leave()

	if len(tokens) == 1 {
		v, _ := t.operand(tokens)
		return v
	}
	if tokens[0].isName("async") {
		return t.expression(tokens[1:])
	}
	if fn := t.anonymousFunction(tokens); fn != nil {
		return value{function: fn}
	}
	if element, loops, ok := cutAt(tokens, "for"); ok {
		return t.comprehension(element, loops)
	}
	if v, ok := t.alternatives(tokens); ok {
		return v
	}
	if tokens[0].isName("not") || tokens[0].isOperator("!") {
		return t.expression(tokens[1:]).truth().not().value()
	}
	if left, right, ok := cutAt(tokens, "==", "!=", "<", "<=", ">", ">=", "is", "in"); ok {
		return t.comparison(left, tokens[len(left)].text, right).value()
	}

	result, tokens := t.operand(tokens)
	for len(tokens) > 1 {
		operator := tokens[0].text
		if tokens[0].kind == operatorToken {
			tokens = tokens[1:]
		}
		var right value
		right, tokens = t.operand(tokens)
		if operator == "*" && t.interpreter.language == julia { // it joins strings in that way
			operator = "+"
		}
		result = arithmetic(result, operator, right)
		t.steps += len(result.texts) / 4
	}
	return result
}

// anonymousFunction returns the function that an expression defines, or nil.
func (t *trace) anonymousFunction(tokens []token) *function {
	var parameters, body []token
	switch {
	case tokens[0].isName("lambda"):
		parameters, body, _ = cutAt(tokens[1:], ":")
	case tokens[0].isName("function") && tokens[1].isGroup("("):
		parameters = tokens[1].inner
		body = tokens[2:]
	case tokens[1].isOperator("=>") && tokens[0].kind != stringToken:
		parameters = tokens[:1]
		if tokens[0].isGroup("(") {
			parameters = tokens[0].inner
		}
		body = tokens[2:]
	default:
		return nil
	}

	fn := &function{parameters: parameters, scope: t.scope, source: t.source}
	if len(body) > 0 && body[0].isGroup("{") && t.interpreter.language != python {
		fn.body = t.interpreter.language.parse(body[0].inner)
	} else {
		fn.body = []statement{{tokens: append([]token{{text: "return"}}, body...)}}
	}
	return fn
}

// comprehension evaluates "element for loops".
func (t *trace) comprehension(element, loops []token) value {
	head, inner, isNested := cutAt(loops, "for")
	head, condition, _ := cutAt(head, "if")
	if !t.enter(1) {
		return value{}
	}
	defer t.leave()

	var results []value
	outer := t.scope
	t.scope = newScope(outer)
	t.loop(head, condition, func() bool {
		isIncluded := yes
		if len(condition) > 0 {
			isIncluded = t.expression(condition).truth()
		}

		var result value
		switch {
		case isIncluded == no:
			return false
		case isNested:
			result = t.comprehension(element, inner)
		default:
			result = t.expression(element)
		}
		if isIncluded == maybe && result.isExact() { // a listing has been narrowed instead
			result = oneOf([]value{result, {}})
		}
		results = append(results, result)
		return false
	})
	t.scope = outer
	return value{texts: mergeAll(results).texts}
}

// alternatives evaluates an expression that evaluates only some of its parts, if it is one.
func (t *trace) alternatives(tokens []token) (v value, ok bool) {
	if then, rest, ok := cutAt(tokens, "if"); ok {
		condition, otherwise, _ := cutAt(rest, "else")
		if len(then) == 0 && len(condition) > 0 { // as in R
			then = condition[1:]
			condition = condition[:1]
		}
		return t.either(t.expression(condition).truth(), then, otherwise), true
	}
	if condition, rest, ok := cutAt(tokens, "?"); ok {
		then, otherwise, _ := cutAt(rest, ":")
		return t.either(t.expression(condition).truth(), then, otherwise), true
	}

	for _, operators := range [][]string{{"or", "||", "??"}, {"and", "&&"}} {
		left, right, ok := cutAt(tokens, operators...)
		if !ok {
			continue
		}
		first := t.expression(left)
		isDecided := first.truth()
		if operators[0] == "and" {
			isDecided = isDecided.not()
		}

		switch isDecided {
		case yes:
			return first, true
		case no:
			return t.expression(right), true
		}
		var second value
		t.perhaps(func() { second = t.expression(right) })
		if operators[0] == "and" && second.truth() == no {
			return second, true
		}
		return oneOf([]value{first, second}), true
	}
	return value{}, false
}

// either evaluates the expression that a condition selects.
func (t *trace) either(condition truth, then, otherwise []token) value {
	var results []value
	evaluate := func(tokens []token) branch {
		return func() bool {
			results = append(results, t.expression(tokens))
			return false
		}
	}
	t.chooseByTest(condition, evaluate(then), evaluate(otherwise))
	return oneOf(results)
}

func (t *trace) comparison(left []token, operator string, right []token) truth {
	if len(right) > 0 && right[0].isName("not") {
		return t.comparison(left, operator, right[1:]).not()
	}
	if n := len(left); n > 0 && left[n-1].isName("not") {
		return t.comparison(left[:n-1], operator, right).not()
	}

	l := t.expression(left)
	r := t.expression(right)
	t.testNames(l)
	t.testNames(r)
	if operator != "in" {
		return compare(l, operator, r)
	}
	if !r.isList || slices.ContainsFunc(r.items, func(item value) bool { return !item.isExact() || len(item.texts) > 1 }) {
		return maybe
	}
	return forAll(l, func(text string) bool { return slices.Contains(r.element().texts, text) })
}

func arithmetic(left value, operator string, right value) value {
	first, hasFirst := left.number()
	last, hasLast := right.number()
	switch {
	case operator == "%" && strings.Contains(left.single(), "%"):
		return sprintf(left.single(), right)
	case operator == "+" && left.isList && right.isList:
		return listValue(slices.Concat(left.items, right.items))
	case operator == ":" && hasFirst && hasLast: // a range of R or Julia
		return numbers(first, last)
	case operator == ":" && hasFirst:
		return textValue(anyNumber)
	case left.isList, right.isList:
		return value{}
	}

	return combine(left, right, func(l, r string) string {
		a, errLeft := strconv.Atoi(l)
		b, errRight := strconv.Atoi(r)
		isNumeric := (errLeft == nil || l == anyNumber) && (errRight == nil || r == anyNumber)
		hasNumber := errLeft == nil || errRight == nil
		switch {
		case hasNumber && (l == unknown || r == unknown):
			return unknown
		case isNumeric && (errLeft != nil || errRight != nil):
			return anyNumber
		case isNumeric && operator == "+":
			return strconv.Itoa(a + b)
		case isNumeric && operator == "-":
			return strconv.Itoa(a - b)
		case isNumeric:
			return unknown
		case operator == "+":
			return l + r
		case operator == "/":
			return joinPaths(textValue(l), textValue(r)).single()
		}
		return unknown
	})
}

func isSelector(t token) bool { return t.isOperator(".") || t.isOperator("$") || t.isOperator("::") }

// isPrefix reports whether a token can precede an operand, as the minus in -x does.
func isPrefix(t token) bool { return t.kind == operatorToken || t.isName("await") || t.isName("new") }

// operand evaluates a name, a string or a group, with the attributes, subscripts and calls that follow it.
func (t *trace) operand(tokens []token) (v value, rest []token) {
	for len(tokens) > 1 && isPrefix(tokens[0]) {
		if tokens[0].isOperator("-") {
			v, rest = t.operand(tokens[1:2])
			return arithmetic(textValue("0"), "-", v), append(rest, tokens[2:]...)
		}
		tokens = tokens[1:]
	}

	var c call
	switch first := tokens[0]; first.kind {
	case stringToken:
		v = t.interpolate(first)
	case groupToken:
		v = t.group(first)
	case nameToken:
		c.name = first.text
		v = t.variable(first.text)
	}

	for rest = tokens[1:]; len(rest) > 0; {
		next := rest[0]
		switch {
		case next.isGroup("("):
			c.callee = v
			v = t.call(c, next.inner)
			c = call{}
		case next.isGroup("["):
			v = t.subscript(v, c.name, next)
			c = call{}
		case isSelector(next) && len(rest) > 1 && rest[1].kind == nameToken:
			rest = rest[1:]
			c = call{qualifier: c.name, name: rest[0].text, receiver: v, isMethod: true}
			v = t.attribute(c)
		default:
			return v, rest
		}
		rest = rest[1:]
	}
	return v, nil
}

// variable returns the value of a name or a number.
func (t *trace) variable(name string) value {
	if v, ok := t.scope.lookUp(name); ok {
		return v
	}

	switch name {
	case "True", "TRUE", "true":
		return yes.value()
	case "False", "FALSE", "false", "None", "NULL", "null", "undefined", "nothing", "TYPE_CHECKING":
		return no.value()
	case "__file__", "__filename", "__FILE__", "PROGRAM_FILE":
		return t.ownFile()
	case "__dirname", "__DIR__":
		return parentOf(t.ownFile())
	case "argv":
		return listValue(append([]value{t.interpreter.script}, t.interpreter.args...))
	case "ARGS":
		return listValue(t.interpreter.args)
	case "stdin":
		return textValue(stdinPath)
	}
	if strings.Trim(name, "0123456789") == "" {
		return textValue(name)
	}
	return value{}
}

func (t *trace) ownFile() value {
	if t.source == "" {
		return value{}
	}
	return localValue(t.source)
}

// attribute returns the value of c.name in c.receiver.
func (t *trace) attribute(c call) value {
	switch {
	case c.qualifier == "process" && c.name == "argv":
		return listValue(slices.Concat([]value{{}, t.interpreter.script}, t.interpreter.args))
	case c.qualifier == "sys" && c.name == "argv":
		return listValue(append([]value{t.interpreter.script}, t.interpreter.args...))
	case c.name == "stdin" && (c.qualifier == "sys" || c.qualifier == "process"):
		return textValue(stdinPath)
	case c.qualifier == "env" && c.receiver.isUnknown():
		return t.environment(c.name, no.value())
	case c.receiver.object != nil:
		return fieldOf(c.receiver, c.name)
	}

	switch c.name {
	case "buffer":
		return c.receiver
	case "parts":
		t.testNames(c.receiver)
	case "parent":
		return parentOf(c.receiver)
	case "parents":
		first := parentOf(c.receiver)
		second := parentOf(first)
		return listValue([]value{first, second, parentOf(second), parentOf(parentOf(second))})
	case "name":
		return baseOf(c.receiver)
	case "stem":
		return withoutExtension(baseOf(c.receiver))
	case "suffix":
		t.testSuffix(c.receiver)
		return c.receiver.mapTexts(path.Ext)
	case "length":
		return lengthOf(c.receiver)
	}
	return value{}
}

func fieldOf(owner value, name string) value {
	v, _ := owner.object.lookUp(name)
	return v
}

func lengthOf(v value) value {
	if !v.isList {
		return value{}
	}
	return textValue(strconv.Itoa(len(v.items)))
}

// environment returns an environment variable, or a default.
func (t *trace) environment(name string, fallback value) value {
	if v, isSet := t.getenv(name); isSet {
		return v
	}
	return fallback
}

// subscript evaluates brackets after a value, whose name may be "".
func (t *trace) subscript(v value, name string, brackets token) value {
	inner := brackets.inner
	if len(inner) == 1 && inner[0].isGroup("[") { // as in R
		inner = inner[0].inner
	}
	if from, to, isSlice := cutAt(inner, ":"); isSlice {
		return sliced(v, t.expression(from), len(from) == 0, len(to) == 0)
	}

	key := t.list(inner)
	switch {
	case slices.Contains([]string{"environ", "env", "ENV"}, name) && v.isUnknown():
		return t.environment(key.single(), value{})
	case v.isList:
		return itemsAt(v, key, t.interpreter.language.firstIndex())
	case v.object != nil:
		return entries(v, key)
	case slices.ContainsFunc(v.texts, isPattern): // an element of a listing
		return v
	}
	return value{}
}

func isPattern(text string) bool { return strings.ContainsAny(text, "*"+anyName) }

// sliced returns the items of a list from an index to its end. The items of any other slice are doubtful.
func sliced(v, from value, startsAtFirst, endsAtLast bool) value {
	i, isNumber := from.number()
	hasStart := startsAtFirst || (isNumber && i >= 0)
	switch {
	case v.isList && hasStart && endsAtLast:
		return listValue(v.items[min(i, len(v.items)):])
	case v.isList:
		return oneOf([]value{v.element(), {}})
	case slices.ContainsFunc(v.texts, isPattern):
		return v
	}
	return value{}
}

// itemsAt returns the items of a list that an index selects. First is the index of the first.
func itemsAt(list, index value, first int) value {
	if !index.isExact() {
		return oneOf(list.items)
	}

	var items []value
	for _, text := range index.texts {
		i, err := strconv.Atoi(text)
		if i < 0 && first == 0 {
			i += len(list.items)
		}
		i -= first
		if err == nil && i >= 0 && i < len(list.items) {
			items = append(items, list.items[i])
		}
	}
	return mergeAll(items)
}

// entries returns the fields of an object that a key selects.
func entries(owner, key value) value {
	var found []value
	for _, name := range key.texts {
		found = append(found, fieldOf(owner, name))
	}
	return mergeAll(found)
}

// group evaluates the text between two brackets.
func (t *trace) group(g token) value {
	switch {
	case g.isGroup("("), isComprehension(g.inner):
		return t.list(g.inner)
	case g.isGroup("["):
		return t.items(g.inner)
	case t.interpreter.language == rLanguage:
		t.block(rLanguage.parse(g.inner))
		return value{}
	}

	dictionary := newScope(nil)
	for _, item := range splitAt(g.inner, ",") {
		key, rest, isEntry := cutAt(item, ":")
		if !isEntry {
			t.expression(item)
			continue
		}
		name := t.expression(key).single()
		if t.interpreter.language == javaScript && len(key) > 0 {
			name = key[len(key)-1].text
		}
		dictionary.names[name] = t.expression(rest)
	}
	return value{object: dictionary}
}

// interpolate returns the value of a string, which may have expressions in it.
func (t *trace) interpolate(s token) value {
	l := t.interpreter.language
	evaluate := func(field string) value { return t.expression(l.tokenize(splitCode(field, l.comments()))) }
	switch {
	case s.isTemplate:
		return fill(s.text, evaluate)
	case l == javaScript && strings.Contains(s.text, "${"):
		return fill(strings.ReplaceAll(s.text, "${", "{"), evaluate)
	case l == julia && strings.Contains(s.text, "$"):
		return fill(juliaField.ReplaceAllString(s.text, "{$1$2}"), evaluate)
	}
	return textValue(s.text)
}
