package literals

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// An interpreter is the state of a process that runs code in a [language].
type interpreter struct {
	language language
	script   value
	args     []value
	dirs     []string          // those in which it finds modules
	modules  map[string]*scope // by their files
	options  []option
	settings value // those that Hydra gives to the main function

	results []value // those of the current function
	suffix  string  // the current loop skips the names in a listing that lack it
}

// A function is a function or a class of the program.
type function struct {
	parameters []token
	body       []statement
	scope      *scope // in which it is defined
	source     string

	class       *scope // has the methods; nil unless it is a class
	isDecorated bool

	calls int
	// What it has returned for arguments of which nothing is known. It is nil before such a call.
	usualResult *value
}

// startInterpreter follows a new process, whose main module the function runs.
func (t *trace) startInterpreter(l language, script value, args []value, dir string, run func()) {
	t.inSubprocess(func() {
		if l == otherLanguage {
			t.passArguments(args)
		}
		t.interpreter = &interpreter{
			language: l,
			script:   script,
			args:     args,
			dirs:     []string{dir, t.dir, t.Root, filepath.Join(t.Root, "src")},
			modules:  make(map[string]*scope),
		}
		t.scope = newScope(nil)
		t.scope.names["__name__"] = textValue("__main__")
		run()
	})
}

func (t *trace) runScript(file string, l language, args []value) {
	t.startInterpreter(l, localValue(file), args, filepath.Dir(file), func() {
		t.runSource(file)
		for _, config := range t.inputsOf(t.overrides()["config"]) { // a library may have read it
			if isSettingsName(config.Pattern) {
				t.readSettings(config.Pattern)
			}
		}
	})
}

func (t *trace) runInlineCode(text string, l language, args []value) {
	t.startInterpreter(l, value{}, args, t.dir, func() { t.runCode(splitCode(text, l.comments())) })
}

// runModule follows python -m. An installed module is an unknown program, which may run a script.
func (t *trace) runModule(name string, args []value) {
	t.startInterpreter(python, value{}, args, t.dir, func() {
		for _, module := range []string{name + ".__main__", name} {
			if file := t.findModule(module, t.interpreter.dirs); file != "" {
				t.runSource(file)
				return
			}
		}

		i := slices.IndexFunc(args, func(arg value) bool { return filepath.Ext(arg.single()) == ".py" })
		isRunner := slices.Contains([]string{"cProfile", "mpi4py", "torch.distributed.run", "torch.distributed.launch"}, name)
		if isRunner && i >= 0 {
			t.runFile(args[i], args[i+1:], "python")
		} else {
			t.passArguments(args)
		}
	})
}

func (l language) comments() commentStyle {
	if l == javaScript {
		return slashComments
	}
	return hashComments
}

// runSource follows a file in the current scope.
func (t *trace) runSource(file string) {
	text := t.load(file)
	if text == "" || !t.enter(1) {
		return
	}
	defer t.leave()

	saved := t.source
	t.source = file
	t.runCode(t.splitFile(file, text))
	t.source = saved
}

func (t *trace) runCode(code string, texts []literal) {
	if mentionsStdin(code) { // perhaps in a way that the trace does not follow
		t.useStdin(MayReadStdin)
	}
	if l := t.interpreter.language; l != otherLanguage {
		t.block(l.parse(l.tokenize(code, texts)))
	}
}

// block follows some statements, and reports whether they end with a jump.
func (t *trace) block(list []statement) (hasLeft bool) {
	if !t.enter(len(list)) {
		return false
	}
	defer t.leave()

	for i, s := range list { // JavaScript lets a call precede the definition
		if s.keyword == "function" {
			t.define(s, i > 0 && isDecorator(list[i-1]))
		}
	}

	mayFail := true // the latest try may do so
	for i, s := range list {
		switch s.keyword {
		case "":
			hasLeft = t.simple(s.tokens)
		case "if":
			hasLeft = t.conditional(list[i:])
		case "elif", "elseif", "else", "function": // see above
		case "for":
			t.loop(s.tokens, firstCondition(s.body), func() bool { return t.block(s.body) })
		case "while":
			t.choose(t.expression(s.tokens).truth(), func() bool { return t.block(s.body) }, emptyBranch)
		case "with":
			t.bindContexts(s.tokens)
			hasLeft = t.block(s.body)
		case "try":
			known := len(t.inputs)
			hasLeft = t.block(s.body)
			mayFail = !t.haveFiles(t.inputs[known:])
			if hasLeft && mayFail { // a handler may run instead
				hasLeft = false
				t.isConditional = true
			}
		case "except", "catch":
			if mayFail {
				t.chooseByTest(maybe, func() bool { return t.block(s.body) }, emptyBranch)
			}
		case "finally":
			hasLeft = t.block(s.body)
		case "def", "class":
			t.define(s, i > 0 && isDecorator(list[i-1]))
		default:
			t.choose(maybe, func() bool { return t.block(s.body) }, emptyBranch)
		}
		if hasLeft {
			return true
		}
	}
	return false
}

// haveFiles reports whether there are some inputs, and each of them exists.
func (t *trace) haveFiles(inputs []Input) bool {
	isMissing := func(in Input) bool { return t.modeOf(in.Pattern) == fs.ModeIrregular }
	return len(inputs) > 0 && !slices.ContainsFunc(inputs, isMissing)
}

func isDecorator(s statement) bool { return len(s.tokens) > 0 && s.tokens[0].isOperator("@") }

// conditional follows the branches that start with the first statement.
func (t *trace) conditional(list []statement) (hasLeft bool) {
	s := list[0]
	if s.keyword == "else" {
		return t.block(s.body)
	}
	if !t.enter(1) {
		return false
	}
	defer t.leave()

	otherwise := emptyBranch
	if len(list) > 1 && strings.HasPrefix(list[1].keyword, "el") {
		otherwise = func() bool { return t.conditional(list[1:]) }
	}
	return t.chooseByTest(t.expression(s.tokens).truth(), func() bool { return t.block(s.body) }, otherwise)
}

// loop follows a loop with a head such as "x in xs". The filter is a condition for the elements that the body uses.
func (t *trace) loop(head, filter []token, body branch) {
	if len(head) == 1 && head[0].isGroup("(") {
		head = head[0].inner
	}
	targets, source, _ := cutAt(head, "in", "of")

	t.interpreter.suffix = requiredSuffix(filter)
	items := t.expression(source)
	t.interpreter.suffix = ""

	if items.isList && len(items.items) <= maxUnrolled {
		t.unroll(items.items, func(item value) { t.assign(targets, item) }, body)
		return
	}

	element := items.element()
	if items.single() == stdinPath {
		element = value{}
	}
	t.assign(targets, element)

	runs := maybe
	if items.isList || (items.isExact() && items.single() != stdinPath) {
		runs = truthOf(len(items.items)+len(items.texts) > 0)
	}
	wasConditional := t.isConditional
	jumps := t.jumps
	t.choose(runs, body, emptyBranch)

	// A jump may end the loop before the end of its input, and skip what follows.
	use := ReadsAllStdin
	if t.jumps > jumps {
		use = ReadsSomeStdin
	}
	isConditional := t.isConditional
	t.isConditional = wasConditional
	t.consume(items, use)
	t.isConditional = isConditional
}

// firstCondition returns the condition under which the body of a loop does something, if it starts with one.
func firstCondition(body []statement) []token {
	if len(body) == 0 || body[0].keyword != "if" || len(body[0].tokens) == 0 {
		return nil
	}
	s := body[0]
	skips := len(s.body) == 1 && len(s.body[0].tokens) == 1 && s.body[0].tokens[0].isName("continue")
	switch {
	case skips && s.tokens[0].isName("not"):
		return s.tokens[1:]
	case !skips && len(body) == 1:
		return s.tokens
	}
	return nil
}

// requiredSuffix returns the string in a condition such as name.endswith(".csv") or file.suffix == ".csv", or "".
func requiredSuffix(condition []token) string {
	condition, _, _ = cutAt(condition, "and")
	n := len(condition)
	_, _, hasOther := cutAt(condition, "not", "or")
	switch {
	case n < 4, hasOther:
		return ""
	case condition[n-2].isName("endswith") && len(condition[n-1].inner) == 1:
		return stringIn(condition[n-1].inner[0])
	case condition[n-3].isName("suffix") && condition[n-2].isOperator("=="):
		return stringIn(condition[n-1])
	}
	return ""
}

func stringIn(t token) string {
	if t.kind != stringToken {
		return ""
	}
	return t.text
}

// bindContexts follows the head of Python's with.
func (t *trace) bindContexts(head []token) {
	if len(head) == 1 && head[0].isGroup("(") {
		head = head[0].inner
	}
	for _, item := range splitAt(head, ",") {
		context, target, _ := cutAt(item, "as")
		t.assign(target, t.expression(context))
	}
}

// simple follows a simple statement, and reports whether it is a jump.
func (t *trace) simple(tokens []token) (hasLeft bool) {
	if len(tokens) == 0 {
		return false
	}

	if tokens[0].kind == nameToken {
		switch tokens[0].text {
		case "import", "from":
			t.importNames(tokens)
			return false
		case "return":
			result := t.list(tokens[1:])
			t.interpreter.results = append(t.interpreter.results, result)
			t.jumps++
			return true
		case "break":
			t.jumps++
			return true
		case "continue", "next", "raise", "throw":
			if len(tokens) == 1 || tokens[0].text != "next" {
				return true
			}
		case "if", "for", "while": // in the body of another on the same line
			t.perhaps(func() { t.expression(tokens) })
			return false
		}
	}

	target, rest, isAssignment := cutAt(tokens, "=", "<-", "+=", "/=")
	if !isAssignment {
		t.list(tokens)
		return isExit(tokens)
	}

	v := t.list(rest)
	switch tokens[len(target)].text {
	case "+=":
		v = arithmetic(t.expression(target), "+", v)
	case "/=":
		v = arithmetic(t.expression(target), "/", v)
	}
	t.assign(target, v)
	return false
}

// isExit reports whether a statement is a call that ends the process.
func isExit(tokens []token) bool {
	n := len(tokens)
	isSimpleCall := n >= 2 && n <= 4 && tokens[n-1].isGroup("(") // such as exit(1) or sys.exit(1)
	return isSimpleCall && effects()[tokens[n-2].text] == exits
}

// assign gives a value to the targets of an assignment or a loop.
func (t *trace) assign(targets []token, v value) {
	// A comprehension in braces keeps its line breaks, and splitAt would return the part with one again and again.
	targets = slices.DeleteFunc(slices.Clone(targets), func(target token) bool { return target.kind == breakToken })
	if t.interpreter.language == python {
		targets, _, _ = cutAt(targets, ":") // a type follows
	}
	parts := splitAt(targets, ",")
	if len(parts) > 1 {
		for i, part := range parts {
			item := value{}
			if v.isList && len(v.items) == len(parts) {
				item = v.items[i]
			}
			t.assign(part, item)
		}
		return
	}
	if len(targets) == 0 {
		return
	}

	n := len(targets)
	last := targets[n-1]
	isField := n > 2 && isSelector(targets[n-2])
	isEntry := n > 1 && last.isGroup("[") && !isDeclaration(targets[0])
	switch {
	case isField && last.isName("stdin"):
		t.hasStdin = false
	case isField:
		t.setField(t.expression(targets[:n-2]), last.text, v)
	case isEntry && targets[n-2].isName("environ"):
		t.env[t.expression(last.inner).single()] = v
	case isEntry:
		t.setField(t.expression(targets[:n-1]), t.expression(last.inner).single(), v)
	case last.isGroup("{"): // JavaScript takes the fields of an object
		for _, name := range last.inner {
			if field := fieldOf(v, name.text); name.kind == nameToken && !field.isUnknown() {
				t.scope.names[name.text] = field
			}
		}
	case last.isGroup("(") && n > 1 && t.interpreter.language == julia: // a short definition, which is not followed
	case last.kind == groupToken:
		t.assign(last.inner, v)
	default:
		t.scope.names[last.text] = v
	}
}

func isDeclaration(t token) bool { return t.isName("const") || t.isName("let") || t.isName("var") }

// setField sets a field. A branch does not have its own copy of an object, so the earlier value may remain.
func (t *trace) setField(owner value, name string, v value) {
	if owner.object == nil {
		return
	}
	if old, isSet := owner.object.names[name]; isSet && t.isConditional {
		v = oneOf([]value{old, v})
	}
	owner.object.names[name] = v
}

// define follows the definition of a function or a class.
func (t *trace) define(s statement, isDecorated bool) {
	if len(s.tokens) == 0 || s.tokens[0].kind != nameToken {
		return
	}
	fn := &function{body: s.body, scope: t.scope, source: t.source, isDecorated: isDecorated}
	if len(s.tokens) > 1 {
		fn.parameters = s.tokens[1].inner
	}

	if s.keyword == "class" {
		fn.class = newScope(nil)
		base, _, _ := cutAt(fn.parameters, ",")
		if base := t.expression(base).function; base != nil {
			fn.class.parent = base.class
		}

		t.scope = newScope(fn.scope)
		t.block(s.body)
		fn.class.names = t.scope.names
		t.scope = fn.scope
		for _, member := range fn.class.names {
			if member.function != nil && member.function.scope.parent == fn.scope {
				member.function.scope = fn.scope // a method does not see the names of its class
			}
		}
	}
	t.scope.names[s.tokens[0].text] = value{function: fn, object: fn.class}
}
