package literals

import (
	"slices"
	"strings"
)

// A token is a part of a script that is not for a shell. The languages have enough in common for one rough syntax.
type token struct {
	text   string  // the content of a string, or the opening bracket of a group
	inner  []token // of a group
	rest   *lexer  // of a body
	indent int32   // of the line that follows a line break
	kind   tokenKind

	isTemplate bool // it is a string of Python with the prefix f
}

type tokenKind int8

const (
	nameToken tokenKind = iota // also a keyword or a number
	stringToken
	operatorToken
	groupToken // the text between two brackets
	bodyToken  // the lines of a Python function; most are never called, so they are converted only when needed
	breakToken // the end of a line
)

func (t token) isName(text string) bool     { return t.kind == nameToken && t.text == text }
func (t token) isOperator(text string) bool { return t.kind == operatorToken && t.text == text }
func (t token) isGroup(bracket string) bool { return t.kind == groupToken && t.text == bracket }

// maxNesting limits the depth of groups. A deeper bracket counts as an operator.
const maxNesting = 50

// tokenize converts the results of [splitCode].
func (l language) tokenize(code string, texts []literal) []token {
	return (&lexer{code: code, texts: texts, language: l}).group("", 0)
}

// A lexer is the state of [language.tokenize].
type lexer struct {
	language language

	code  string
	texts []literal // those that have not been reached
	at    int
	line  int     // the index in open of the start of the current line
	open  []token // the tokens of the groups that have not ended
}

// group returns the tokens up to the next closing bracket. Lines end only outside of brackets and in braces.
func (l *lexer) group(bracket string, depth int) []token {
	start := len(l.open)
	l.scan(bracket, depth)
	tokens := slices.Clone(l.open[start:])
	l.open = l.open[:start]
	return tokens
}

func (l *lexer) add(t token) { l.open = append(l.open, t) }

func (l *lexer) scan(bracket string, depth int) {
	for l.at < len(l.code) {
		rest := l.code[l.at:]
		c := rest[0]
		switch {
		case c == ' ', c == '\t', c == '\r':
			l.at++
		case strings.HasPrefix(rest, "\\\n"):
			l.at += 2
		case c == '\n':
			if depth == 0 && l.endsDefinition() {
				l.add(l.body())
				continue
			}
			l.at++
			if depth == 0 {
				l.line = len(l.open)
			}
			if bracket == "" || bracket == "{" {
				l.add(token{kind: breakToken, indent: int32(indentOf(rest[1:]))})
			}
		case strings.HasPrefix(rest, `""`):
			l.add(l.string())
		case strings.IndexByte("([{", c) >= 0 && depth < maxNesting:
			l.at++
			l.add(token{kind: groupToken, text: rest[:1], inner: l.group(rest[:1], depth+1)})
		case strings.IndexByte(")]}", c) >= 0 && depth > 0:
			l.at++
			return
		case isNameByte(c):
			l.add(l.name())
		default:
			operator := operatorAt(rest)
			l.at += len(operator)
			if strings.HasPrefix(rest, "===") || strings.HasPrefix(rest, "!==") {
				l.at++
			}
			l.add(token{kind: operatorToken, text: operator})
		}
	}
}

// endsDefinition reports whether the current line is the head of a Python function.
func (l *lexer) endsDefinition() bool {
	line := l.open[l.line:]
	isHead := len(line) > 2 && line[1].isName("def") && line[len(line)-1].isOperator(":")
	return isHead && l.language == python
}

// body returns the lines that are indented further than the current one.
func (l *lexer) body() token {
	indent := int(l.open[l.line].indent)
	body := &lexer{language: l.language, texts: l.texts, at: l.at}

	brackets := 0
	for line := range strings.Lines(l.code[l.at:]) {
		if brackets <= 0 && indentOf(line) <= indent && strings.TrimSpace(line) != "" {
			l.at-- // the previous line ends the definition
			break
		}
		for _, c := range []byte(line) {
			switch c {
			case '(', '[', '{':
				brackets++
			case ')', ']', '}':
				brackets--
			}
		}
		l.at += len(line)
	}

	body.code = l.code[:l.at]
	return token{kind: bodyToken, rest: body}
}

// name returns the name at the current position, or the string of which that is a prefix.
func (l *lexer) name() token {
	start := l.at
	for l.at < len(l.code) && l.continuesName(l.code[l.at]) {
		l.at++
	}
	name := l.code[start:l.at]

	isPrefix := len(name) <= 2 && strings.Trim(name, "frb") == "" && strings.HasPrefix(l.code[l.at:], `""`)
	if !isPrefix {
		return token{kind: nameToken, text: name}
	}
	t := l.string()
	t.isTemplate = strings.Contains(name, "f")
	return t
}

func (l *lexer) continuesName(c byte) bool {
	return isNameByte(c) || (c == '.' && l.language == rLanguage)
}

// string returns the string at the current position.
func (l *lexer) string() token {
	t := token{kind: stringToken, text: unknown} // one of several lines has been dropped
	for ; len(l.texts) > 0 && l.texts[0].at <= l.at; l.texts = l.texts[1:] {
		if l.texts[0].at == l.at {
			t.text = l.texts[0].text
		}
	}
	l.at += len(`""`)
	return t
}

func indentOf(line string) int { return len(line) - len(strings.TrimLeft(line, " \t")) }

// operatorAt returns the operator with which some code starts.
func operatorAt(code string) string {
	switch pair := code[:min(2, len(code))]; pair {
	case "==", "!=", "<=", ">=", "<-", "=>", ":=", "+=", "/=", "::", "||", "&&", "??":
		return pair
	}
	return code[:1]
}

func isNameByte(c byte) bool {
	isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || c >= 0x80
	isDigit := '0' <= c && c <= '9'
	return isLetter || isDigit || c == '_'
}

// splitAt returns the parts of a list between the given operators and the ends of lines. A part may start with the end of
// the previous line.
func splitAt(tokens []token, operators string) (parts [][]token) {
	start := 0
	for i, t := range tokens {
		switch {
		case t.kind == breakToken:
			parts = append(parts, tokens[start:i])
			start = i
		case t.kind == operatorToken && len(t.text) == 1 && strings.Contains(operators, t.text):
			parts = append(parts, tokens[start:i])
			start = i + 1
		}
	}
	return append(parts, tokens[start:])
}

// cutAt splits a list around the first of the given operators or keywords.
func cutAt(tokens []token, texts ...string) (before, after []token, found bool) {
	for i, t := range tokens {
		for _, text := range texts {
			if t.isOperator(text) || t.isName(text) {
				return tokens[:i], tokens[i+1:], true
			}
		}
	}
	return tokens, nil, false
}
