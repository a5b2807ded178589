package literals

import (
	"maps"
	"slices"
	"strings"
)

// A call is the call of a function or a method.
type call struct {
	qualifier string // the name before the last dot; may be empty
	name      string
	receiver  value // the value before that dot
	isMethod  bool  // there is such a dot
	callee    value

	args     []value
	keywords map[string]value
	isSpread bool // it has further arguments, as in f(**settings)
}

// argument returns the argument at a position, or with one of some keywords.
func (c call) argument(i int, keywords ...string) (v value, ok bool) {
	for _, keyword := range keywords {
		if v, ok := c.keywords[keyword]; ok {
			return v, true
		}
	}
	if i < 0 || i >= len(c.args) {
		return value{}, false
	}
	return c.args[i], true
}

func (c call) at(i int, keywords ...string) value {
	v, _ := c.argument(i, keywords...)
	return v
}

// maxCallsOfFunction limits how often the body of one function is followed.
const maxCallsOfFunction = 32

// call evaluates the arguments of a call, and follows it.
func (t *trace) call(c call, arguments []token) value {
	parts := splitAt(arguments, ",;")
	if isComprehension(arguments) {
		parts = [][]token{arguments}
	}

	c.keywords = make(map[string]value)
	for _, item := range parts {
		switch {
		case len(item) == 0: // a comma ends the list
		case len(item) > 2 && item[1].isOperator("="):
			c.keywords[item[0].text] = t.expression(item[2:])
		case item[0].isOperator("*"):
			t.spread(&c, t.expression(item))
		default:
			c.args = append(c.args, t.expression(item))
		}
	}

	if c.callee.function != nil {
		return t.callFunction(c.callee.function, c)
	}
	return t.callLibrary(c)
}

// spread adds the items of a list, or the entries of a dictionary, to the arguments of a call.
func (t *trace) spread(c *call, v value) {
	c.args = append(c.args, v.items...)
	if v.object != nil {
		maps.Copy(c.keywords, v.object.names)
	}
	c.isSpread = c.isSpread || !v.isList
}

// callFunction follows a function or a class of the program.
func (t *trace) callFunction(fn *function, c call) value {
	if fn.class != nil {
		return t.instantiate(fn, c)
	}

	hasValue := func(v value) bool { return !v.isUnknown() }
	isUsual := c.receiver.object == nil && len(c.keywords) == 0 && len(c.args) > 0 && !slices.ContainsFunc(c.args, hasValue)
	if isUsual && fn.usualResult != nil {
		return *fn.usualResult
	}
	fn.calls++
	if fn.calls > maxCallsOfFunction || !t.enter(1) {
		return value{}
	}
	defer t.leave()

	caller := t.scope
	source := t.source
	results := t.interpreter.results
	wasConditional := t.isConditional
	jumps := t.jumps

	t.scope = newScope(fn.scope)
	t.source = fn.source
	t.interpreter.results = nil
	t.bindParameters(fn, c)
	fn.body = expanded(fn.body)
	t.block(fn.body)
	result := oneOf(t.interpreter.results)

	t.scope = caller
	t.source = source
	t.interpreter.results = results
	t.isConditional = wasConditional
	t.jumps = jumps
	if isUsual {
		fn.usualResult = &result
	}
	return result
}

// bindParameters gives values to the parameters of a function, in the current scope.
func (t *trace) bindParameters(fn *function, c call) {
	args := c.args
	isCommand := fn.isDecorated && len(args)+len(c.keywords) == 0 // a library such as click supplies its arguments
	var options value
	if isCommand {
		options = t.parseOptions()
	}

	for i, parameter := range splitAt(fn.parameters, ",;") {
		if len(parameter) == 0 {
			continue
		}
		name := parameter[0].text
		_, fallback, _ := cutAt(parameter, "=")
		given, hasKeyword := c.keywords[name]
		option, isOption := options.object.lookUp(name)

		var v value
		switch {
		case parameter[0].kind != nameToken: // it takes the other arguments
			name = parameter[len(parameter)-1].text
			args = nil
		case i == 0 && (name == "self" || name == "cls"):
			v = c.receiver
		case hasKeyword:
			v = given
		case len(args) > 0:
			v = args[0]
			args = args[1:]
		case isOption:
			v = option
		case isCommand && len(fallback) == 0:
			v = t.interpreter.settings
		case !c.isSpread:
			v = t.expression(fallback)
		}
		t.scope.names[name] = v
	}
}

// calledByLibraries reports whether a library calls the method with this name, once the object exists.
func calledByLibraries(name string) bool {
	isSpecial := slices.Contains([]string{"__post_init__", "__getitem__", "__iter__", "__len__", "__enter__", "setup", "prepare_data"}, name)
	return isSpecial || strings.HasSuffix(name, "_dataloader")
}

// instantiate follows the creation of an object.
func (t *trace) instantiate(class *function, c call) value {
	instance := value{object: newScope(class.class)}
	c.receiver = instance
	if init := fieldOf(instance, "__init__").function; init != nil {
		t.callFunction(init, c)
	} else { // the arguments may replace the defaults of a data class
		maps.Copy(instance.object.names, c.keywords)
		if len(c.args) > 0 || c.isSpread {
			forgetTexts(instance.object)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(class.class.names)) {
		if method := class.class.names[name].function; method != nil && calledByLibraries(name) {
			t.perhaps(func() { t.callFunction(method, call{receiver: instance, isSpread: true}) })
		}
	}
	return instance
}

// forgetTexts hides the texts that an instance has from its class.
func forgetTexts(instance *scope) {
	for name, v := range instance.parent.names {
		if _, isOwn := instance.names[name]; !isOwn && v.function == nil {
			instance.names[name] = value{}
		}
	}
}

// callBack follows a function that a library may call with the given first argument.
func (t *trace) callBack(callee, first value) (result value) {
	if callee.function != nil {
		t.perhaps(func() { result = t.callFunction(callee.function, call{args: []value{first}}) })
	}
	return result
}
