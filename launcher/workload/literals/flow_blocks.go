package literals

import "slices"

// A codeScript is a script that is not for a shell.
type codeScript struct {
	source string
	blocks []block
}

// A block is the definition of a Python function, or the statements between two of them. Most functions of a large program
// have nothing to do with paths, so one is evaluated again only if a name in it has got a new value.
type block struct {
	statements [][]token
	isFunction bool

	// These describe the latest evaluation.
	ranAt int      // see [codeFlow].clock
	names []string // those that it has looked up outside the function
	uses  []blockUse
}

type blockUse struct {
	how    use
	values []value
}

// newCodeScript converts the results of [splitCode].
func newCodeScript(code string, texts []literal, source string) codeScript {
	l := lexer{code: code, texts: texts}
	blocks := []block{{}}
	functionIndent := 0

	for _, statement := range splitAt(l.group("", 0), ";") {
		indent, words := cutIndent(statement)
		if len(words) == 0 {
			continue
		}

		startsLine := statement[0].kind == breakToken
		isInFunction := blocks[len(blocks)-1].isFunction && (!startsLine || indent > functionIndent)
		switch {
		case isInFunction: // the block continues
		case words[0].isName("def"):
			blocks = append(blocks, block{isFunction: true})
			functionIndent = indent
		case blocks[len(blocks)-1].isFunction:
			blocks = append(blocks, block{})
		}
		last := &blocks[len(blocks)-1]
		last.statements = append(last.statements, statement)
	}
	return codeScript{source: source, blocks: blocks}
}

// cutIndent removes the end of the previous line and the keyword async from a statement.
func cutIndent(statement []token) (indent int, rest []token) {
	if len(statement) > 0 && statement[0].kind == breakToken {
		indent = int(statement[0].indent)
		statement = statement[1:]
	}
	if len(statement) > 1 && statement[0].isName("async") {
		statement = statement[1:]
	}
	return indent, statement
}

// run evaluates a script, and adds its uses of paths.
func (f *codeFlow) run(script codeScript, uses pathUses) {
	f.source = script.source
	f.label = ""
	for i := range script.blocks {
		b := &script.blocks[i]
		if !b.isFunction || f.isOutdated(b) {
			f.evaluate(b)
		}
		b.addUsesTo(uses)
	}
}

func (f *codeFlow) isOutdated(b *block) bool {
	return b.ranAt == 0 || slices.ContainsFunc(b.names, func(name string) bool { return f.changedAt[name] >= b.ranAt })
}

// begin makes b the current block.
func (f *codeFlow) begin(b *block) {
	f.clock++
	f.block = b
	f.scopes = nil
	b.ranAt = f.clock
	b.names = b.names[:0]
	b.uses = nil
}

func (f *codeFlow) evaluate(b *block) {
	f.begin(b)
	f.statements += len(b.statements)
	for _, statement := range b.statements {
		if indent, _ := cutIndent(statement); statement[0].kind == breakToken {
			f.scopes = slices.DeleteFunc(f.scopes, func(s scope) bool { return s.indent >= indent })
		}
		f.use(configured, named(f.label, f.statement(statement)))
	}
}

func (b *block) addUsesTo(uses pathUses) {
	for _, u := range b.uses {
		uses.add(u.how, u.values)
	}
}

// use records a use of some values in the current block.
func (f *codeFlow) use(how use, values []value) {
	if isKnown(values) {
		f.block.uses = append(f.block.uses, blockUse{how, values})
	}
}

// dependOn records that the current block has looked up a name.
func (f *codeFlow) dependOn(name string) { f.block.names = append(f.block.names, name) }

// change records that a name has got a new value.
func (f *codeFlow) change(name string) {
	f.changedAt[name] = f.clock
	f.lastChange = f.clock
}

// passPending adds the arguments that functions have got since a time, as if the functions were unknown.
func (f *codeFlow) passPending(since int, uses pathUses) {
	for name, fn := range f.functions {
		if f.changedAt[argumentsOf(name)] > since {
			for _, parameter := range fn.parameters {
				uses.add(passed, fn.arguments[parameter])
			}
		}
	}
}

// These return the names under which the changes of a function are recorded. Its results have its own name.

func argumentsOf(function string) string  { return function + "(" }
func definitionOf(function string) string { return function + ":" }
