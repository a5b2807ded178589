package literals

import (
	"path"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// shellWords returns the fields to which some words expand.
func (t *trace) shellWords(words []*syntax.Word) (fields []value) {
	for _, word := range words {
		v := t.shellWord(word)
		isUnquoted := false
		if word != nil && len(word.Parts) == 1 {
			_, isUnquoted = word.Parts[0].(*syntax.ParamExp)
		}

		switch {
		case v.isList:
			fields = append(fields, v.items...)
		case isUnquoted && len(v.texts) == 1:
			for field := range strings.FieldsSeq(v.single()) {
				fields = append(fields, textValue(field))
			}
		default:
			fields = append(fields, v)
		}
	}
	return fields
}

// shellWord returns the value of a word, which may be nil.
func (t *trace) shellWord(word *syntax.Word) value {
	if word == nil {
		return textValue("")
	}
	return t.shellParts(word.Parts)
}

func (t *trace) shellParts(parts []syntax.WordPart) value {
	whole := textValue("")
	for _, part := range parts {
		var v value
		switch p := part.(type) {
		case *syntax.Lit:
			v = withBraces(strings.ReplaceAll(p.Value, `\ `, " "))
		case *syntax.SglQuoted:
			v = textValue(p.Value)
		case *syntax.DblQuoted:
			v = t.shellParts(p.Parts)
		case *syntax.ParamExp:
			v = t.shellParameter(p)
		case *syntax.CmdSubst:
			v = t.substitute(p.Stmts)
		case *syntax.ProcSubst:
			if p.Op == syntax.CmdIn {
				t.substitute(p.Stmts)
			}
		}

		if len(parts) == 1 {
			return v
		}
		whole = concat(whole, v)
		t.steps += len(whole.texts) / 4
	}
	return whole
}

// braces matches a text with one list such as {a,b}, or one range such as {1..9}.
var braces = lazyregexp.New(`^([^{]*)\{(?:([^{},]*,[^{}]*)|(\d+)\.\.(\d+))\}([^{]*)$`)

func withBraces(text string) value {
	if !strings.Contains(text, "{") || !braces.MatchString(text) {
		return textValue(text)
	}

	m := braces.FindStringSubmatch(text)
	middle := textValue(strings.Split(m[2], ",")...)
	if m[2] == "" {
		middle = sequence([]value{textValue(m[3]), textValue(m[4])})
	}
	if len(m[3]) > 1 && m[3][0] == '0' {
		middle = padded(middle, strconv.Itoa(len(m[3])))
	}
	return concat(concat(textValue(m[1]), middle), textValue(m[5]))
}

// substitute follows a command substitution, and returns its output.
func (t *trace) substitute(list []*syntax.Stmt) (output value) {
	t.inSubprocess(func() {
		t.isCaptured = true
		t.output = value{}
		t.shellStatements(list)
		output = t.output
	})
	return output
}

// shellVariable returns the value of a variable or a parameter. One that nothing has set is unknown, because a site may.
func (t *trace) shellVariable(name string) value {
	v, _ := t.shellLookUp(name)
	return v
}

func (t *trace) shellLookUp(name string) (v value, isSet bool) {
	if v, ok := t.scope.names[name]; ok {
		return v, true
	}

	args := t.scope.names["@"]
	n, err := strconv.Atoi(name)
	isPositional := err == nil && n > 0
	switch {
	case name == "BASH_SOURCE" && t.source != "":
		return localValue(t.source), true
	case name == "*":
		return args, true
	case name == "#" && args.isList:
		return textValue(strconv.Itoa(len(args.items))), true
	case isPositional && !args.isList:
		return value{}, true
	case isPositional && n <= len(args.items):
		return args.items[n-1], true
	case isPositional:
		return textValue(""), false
	}
	return t.getenv(name)
}

func (t *trace) shellParameter(p *syntax.ParamExp) value {
	isChanged := p.Repl != nil || p.Slice != nil || p.Length
	if p.Param == nil || p.Excl || isChanged {
		return value{}
	}
	name := p.Param.Value
	v, isSet := t.shellLookUp(name)

	isElement := v.isList && name != "@" && name != "*"
	if isElement {
		v = t.shellElement(v, p.Index)
	}
	if p.Exp == nil {
		return v
	}

	operator := p.Exp.Op.String()
	switch operator {
	case ":-", "-", ":=", "=":
		isEmpty := operator[0] == ':' && (v.single() == "" || (v.isList && len(v.items) == 0))
		if !isSet || isEmpty {
			v = t.shellWord(p.Exp.Word)
		}
		if strings.HasSuffix(operator, "=") {
			t.scope.names[name] = v
		}
		return v
	case ":?", "?":
		return v
	case "%", "%%", "#", "##":
		return trimmed(v, operator, t.shellWord(p.Exp.Word).single())
	}
	return value{}
}

// shellElement returns the elements of an array that an index selects.
func (t *trace) shellElement(array value, index syntax.ArithmExpr) value {
	word, isWord := index.(*syntax.Word)
	if !isWord {
		return value{}
	}
	key := t.shellWord(word)
	if key.single() == "@" || key.single() == "*" {
		return array
	}
	return itemsAt(array, key, 0)
}

// trimmed returns the value of an expansion such as ${name%.txt}.
func trimmed(v value, operator, pattern string) value {
	switch expansion := operator + pattern; {
	case expansion == "%/*":
		return parentOf(v)
	case expansion == "##*/":
		return baseOf(v)
	case expansion == "%.*":
		return withoutExtension(v)
	case expansion == "#*=":
		return v.mapTexts(afterEquals)
	case strings.ContainsAny(pattern, computedMarks+"*?[") || path.IsAbs(pattern):
		return value{}
	case operator[0] == '%':
		return combine(v, textValue(pattern), strings.TrimSuffix)
	}
	return combine(v, textValue(pattern), strings.TrimPrefix)
}
