package literals

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// maxRounds limits the rounds of a loop whose condition is known, such as one that parses options.
const maxRounds = 50

// runShellCode follows some code in the current shell.
func (t *trace) runShellCode(text string) {
	t.steps += len(text) / 64
	if t.steps > maxSteps {
		return
	}

	file, err := command.ParseScript(text)
	t.shellStatements(file.Stmts)
	if err != nil { // another shell may understand the rest
		t.mayHaveExited = true
	}
}

// shellStatements follows a list of statements, and returns whether the last one succeeds.
func (t *trace) shellStatements(list []*syntax.Stmt) (success truth) {
	for _, s := range list {
		if !t.hasLeft {
			success = t.shellStatement(s)
		}
	}
	return success
}

// shellBranch returns a branch with some statements.
func (t *trace) shellBranch(list ...*syntax.Stmt) branch {
	return func() bool {
		t.shellStatements(list)
		hasLeft := t.hasLeft
		t.hasLeft = false
		return hasLeft
	}
}

func (t *trace) shellStatement(s *syntax.Stmt) truth {
	if !t.enter(1) {
		return maybe
	}
	defer t.leave()

	hadStdin := t.hasStdin
	t.hasStdin = t.hasStdin && !s.Background
	for _, r := range s.Redirs {
		t.redirect(r)
	}
	success := t.shellCommand(s.Cmd)

	call, isCall := s.Cmd.(*syntax.CallExpr)
	isLasting := isCall && len(call.Args) == 1 && call.Args[0].Lit() == "exec"
	mayHaveReplacedStdin := s.Background || len(s.Redirs) > 0
	if hadStdin && mayHaveReplacedStdin && !isLasting {
		t.hasStdin = true
	}
	if s.Negated {
		return success.not()
	}
	return success
}

func (t *trace) redirect(r *syntax.Redirect) {
	target := t.shellWord(r.Word)
	isOfStdin := r.N == nil || r.N.Value == "0"
	switch r.Op {
	case syntax.RdrIn, syntax.RdrInOut:
		if target.single() != stdinPath {
			t.read(target)
			t.hasStdin = t.hasStdin && !isOfStdin
		}
	case syntax.DplIn, syntax.Hdoc, syntax.DashHdoc, syntax.WordHdoc:
		t.hasStdin = t.hasStdin && !isOfStdin
	case syntax.RdrOut, syntax.RdrAll:
		t.write(target)
	}
}

func (t *trace) shellCommand(cmd syntax.Command) truth {
	switch c := cmd.(type) {
	case *syntax.CallExpr:
		return t.shellCall(c)
	case *syntax.DeclClause:
		for _, a := range c.Args {
			t.shellAssign(a, c.Variant.Value == "export")
		}
	case *syntax.BinaryCmd:
		return t.shellBinary(c)
	case *syntax.IfClause:
		t.shellIf(c)
	case *syntax.WhileClause:
		t.shellWhile(c)
	case *syntax.ForClause:
		t.shellFor(c)
	case *syntax.CaseClause:
		word := t.shellWord(c.Word)
		t.testNames(word)
		t.hasLeft = t.shellCase(word, c.Items)
	case *syntax.Block:
		return t.shellStatements(c.Stmts)
	case *syntax.Subshell:
		t.inSubprocess(func() { t.shellStatements(c.Stmts) })
	case *syntax.TimeClause:
		if c.Stmt != nil {
			return t.shellStatement(c.Stmt)
		}
	case *syntax.FuncDecl:
		if c.Name != nil {
			t.functions[c.Name.Value] = c.Body
		}
	case *syntax.TestClause:
		return t.shellTest(t.testWords(c.X))
	}
	return maybe
}

func (t *trace) shellBinary(c *syntax.BinaryCmd) truth {
	if c.Op == syntax.Pipe || c.Op == syntax.PipeAll {
		t.inSubprocess(func() {
			t.isCaptured = true
			t.shellStatement(c.X)
			if isGrep(c.Y) {
				t.testNames(t.output)
			}
		})
		t.inSubprocess(func() {
			t.hasStdin = false
			t.shellStatement(c.Y)
		})
		return maybe
	}

	first := t.shellStatement(c.X)
	runsSecond := first
	if c.Op == syntax.OrStmt {
		runsSecond = first.not()
	}
	switch {
	case t.hasLeft, runsSecond == no:
		return first
	case runsSecond == yes:
		return t.shellStatement(c.Y)
	}
	t.choose(maybe, t.shellBranch(c.Y), emptyBranch)
	return maybe
}

func isGrep(s *syntax.Stmt) bool {
	call, isCall := s.Cmd.(*syntax.CallExpr)
	return isCall && len(call.Args) > 0 && strings.HasSuffix(call.Args[0].Lit(), "grep")
}

func (t *trace) shellIf(c *syntax.IfClause) {
	condition := yes
	if len(c.Cond) > 0 {
		condition = t.shellStatements(c.Cond)
	}
	otherwise := emptyBranch
	if c.Else != nil {
		otherwise = t.shellBranch(&syntax.Stmt{Cmd: c.Else})
	}
	t.hasLeft = t.hasLeft || t.chooseByTest(condition, t.shellBranch(c.Then...), otherwise)
}

func (t *trace) shellWhile(c *syntax.WhileClause) {
	wasConditional := t.isConditional
	before := t.stdin
	jumps := t.jumps
	readsLines := false

	for range maxRounds {
		condition := t.shellStatements(c.Cond)
		if c.Until {
			condition = condition.not()
		}
		readsLines = t.stdin == ReadsSomeStdin && before < ReadsSomeStdin
		if t.choose(condition, t.shellBranch(c.Do...), emptyBranch) || condition != yes {
			break
		}
	}

	t.isConditional = wasConditional || t.jumps > jumps
	if readsLines && t.jumps == jumps {
		t.useStdin(ReadsAllStdin)
	}
}

func (t *trace) shellFor(c *syntax.ForClause) {
	loop, hasWords := c.Loop.(*syntax.WordIter)
	if !hasWords {
		t.choose(maybe, t.shellBranch(c.Do...), emptyBranch)
		return
	}

	items := t.scope.names["@"]
	if loop.InPos.IsValid() {
		items = listValue(t.shellWords(loop.Items))
	}
	for _, item := range items.items {
		if strings.Contains(item.single(), "*") {
			t.test(item)
		}
	}

	if items.isList && len(items.items) <= maxUnrolled && items.element().isExact() {
		t.unroll(items.items, func(item value) { t.scope.names[loop.Name.Value] = item }, t.shellBranch(c.Do...))
		return
	}

	t.scope.names[loop.Name.Value] = items.element()
	runs := items.truth()
	if runs == yes && !items.element().isExact() {
		runs = maybe
	}
	t.choose(runs, t.shellBranch(c.Do...), emptyBranch)
}

// shellCase follows the items of a case that may match a word.
func (t *trace) shellCase(word value, items []*syntax.CaseItem) (hasLeft bool) {
	if len(items) == 0 || !t.enter(1) {
		return false
	}
	defer t.leave()

	patterns := mergeAll(t.shellWords(items[0].Patterns))
	matches := forAll(word, func(text string) bool {
		return slices.ContainsFunc(patterns.texts, func(pattern string) bool {
			ok, _ := path.Match(pattern, strings.ReplaceAll(text, "/", "_")) // a malformed pattern matches nothing
			return ok
		})
	})
	return t.chooseByTest(matches, t.shellBranch(items[0].Stmts...), func() bool { return t.shellCase(word, items[1:]) })
}

// testWords converts a simple test in double brackets to the arguments of the command test.
func (t *trace) testWords(test syntax.TestExpr) []value {
	switch x := test.(type) {
	case *syntax.Word:
		return []value{t.shellWord(x)}
	case *syntax.UnaryTest:
		return append([]value{textValue(x.Op.String())}, t.testWords(x.X)...)
	case *syntax.BinaryTest:
		return slices.Concat(t.testWords(x.X), []value{textValue(x.Op.String())}, t.testWords(x.Y))
	}
	return nil
}

func (t *trace) shellTest(args []value) truth {
	if len(args) == 3 && args[0].single() != "!" {
		t.testNames(args[0])
		return compare(args[0], args[1].single(), args[2])
	}
	if len(args) == 0 {
		return maybe
	}

	isEmpty := forAll(args[len(args)-1], func(text string) bool { return text == "" })
	operator := args[0].single()
	switch {
	case len(args) == 1, len(args) == 2 && operator == "-n":
		return isEmpty.not()
	case len(args) > 4: // it has several tests
	case operator == "!":
		return t.shellTest(args[1:]).not()
	case len(args) > 2: // likewise
	case operator == "-z":
		return isEmpty
	case operator == "-t":
		return no
	case slices.Contains([]string{"-e", "-f", "-d", "-r", "-s", "-x"}, operator):
		return t.test(args[1])
	}
	return maybe
}

func (t *trace) shellAssign(a *syntax.Assign, isExported bool) {
	if a.Name == nil {
		return
	}
	name := a.Name.Value

	var v value
	switch {
	case a.Naked:
		v = t.shellVariable(name)
	case a.Append, a.Index != nil: // the result is unknown
	case a.Array != nil:
		var words []*syntax.Word
		for _, element := range a.Array.Elems {
			words = append(words, element.Value)
		}
		v = listValue(t.shellWords(words))
	default:
		v = t.shellWord(a.Value)
	}

	t.scope.names[name] = v
	if _, wasExported := t.env[name]; isExported || wasExported {
		t.env[name] = v
	}
}

func (t *trace) shellCall(c *syntax.CallExpr) (success truth) {
	words := t.shellWords(c.Args)
	t.output = value{}
	if len(words) > 0 && len(c.Assigns) == 0 {
		return t.runBuiltin(words)
	}
	if len(words) == 0 {
		for _, a := range c.Assigns {
			t.shellAssign(a, false)
		}
		return yes
	}

	if words[0].single() == "read" { // as in IFS= read line
		return t.runBuiltin(words)
	}
	t.inSubprocess(func() {
		for _, a := range c.Assigns {
			t.shellAssign(a, true)
		}
		success = t.runBuiltin(words)
	})
	return success
}

// runBuiltin follows a simple command of a shell.
func (t *trace) runBuiltin(words []value) truth {
	name := words[0].single()
	args := words[1:]
	if body := t.functions[name]; body != nil {
		t.callShellFunction(body, args)
		return maybe
	}

	switch name {
	case "true", ":":
		return yes
	case "false":
		return no
	case "test":
		return t.shellTest(args)
	case "[":
		return t.shellTest(args[:max(0, len(args)-1)])
	case "continue":
		t.hasLeft = true
	case "exit", "return", "break":
		t.mayHaveExited = t.mayHaveExited || name == "exit"
		t.jumps++
		t.hasLeft = true
	case "cd", "pushd", "popd":
		t.changeDir(words[len(words)-1])
		if len(args) == 0 || args[0].single() == "-" {
			t.dir = ""
		}
		return yes
	case "pwd":
		t.output = t.currentDir()
	case ".", "source":
		t.sourceScript(args)
	case "shift":
		t.shift(args)
	case "read", "getopts", "unset", "set", "eval":
		return t.setVariables(name, args)
	default:
		t.runCommand(words)
	}
	return maybe
}

func (t *trace) callShellFunction(body *syntax.Stmt, args []value) {
	saved := t.scope.names["@"]
	wasConditional := t.isConditional
	jumps := t.jumps

	t.scope.names["@"] = listValue(args)
	t.shellBranch(body)()

	t.scope.names["@"] = saved
	t.isConditional = wasConditional
	t.jumps = jumps
}

func (t *trace) sourceScript(args []value) {
	if len(args) == 0 {
		return
	}
	t.read(args[0])
	for _, file := range t.scriptOf(args[0]) {
		text := t.load(file)
		saved := t.source
		t.source = file
		t.runShellCode(text)
		t.source = saved
		t.hasLeft = false
	}
}

func (t *trace) shift(args []value) {
	count := 1
	isKnown := true
	if len(args) > 0 {
		count, isKnown = args[0].number()
	}

	list := t.scope.names["@"]
	t.scope.names["@"] = value{}
	if isKnown && list.isList && count >= 0 {
		t.scope.names["@"] = listValue(list.items[min(count, len(list.items)):])
	}
}

// setVariables follows a builtin that gives unknown values to variables.
func (t *trace) setVariables(name string, args []value) truth {
	has := func(test func(string) bool) bool {
		return slices.ContainsFunc(args, func(arg value) bool { return test(arg.single()) })
	}
	switch name {
	case "set":
		if has(func(word string) bool { return word == "--" }) {
			t.scope.names["@"] = value{}
		}
		return yes
	case "eval":
		t.mayHaveExited = true
		return maybe
	case "getopts":
		if t.scope.names["@"].truth() == no {
			return no
		}
	case "read":
		if !has(readsOtherInput.MatchString) {
			t.useStdin(ReadsSomeStdin)
		}
	}

	for _, arg := range args {
		if syntax.ValidName(arg.single()) {
			t.scope.names[arg.single()] = value{}
		}
	}
	return maybe
}
