package literals

import (
	"slices"
	"strings"
)

// A language is one whose code a [trace] follows.
type language int

const (
	otherLanguage language = iota
	python
	rLanguage
	julia
	javaScript
)

// languageOf returns the language that the first of some hints shows: an interpreter, an extension or a "#!" line.
func languageOf(hints ...string) language {
	for _, hint := range hints {
		isProgram := hint == "" || hint[0] != '.'
		names := func(name string) bool {
			return strings.HasPrefix(hint, name) || (strings.HasPrefix(hint, "#!") && strings.Contains(hint, name))
		}
		switch {
		case hint == ".py", hint == "torchrun", isProgram && (names("python") || names("pypy")):
			return python
		case strings.EqualFold(hint, ".R"), hint == "R", names("Rscript"):
			return rLanguage
		case hint == ".jl", names("julia"):
			return julia
		case slices.Contains([]string{".js", ".mjs", ".cjs"}, hint), names("node"):
			return javaScript
		}
	}
	return otherLanguage
}

// firstIndex returns the index of the first element of a list.
func (l language) firstIndex() int {
	if l == rLanguage || l == julia {
		return 1
	}
	return 0
}

// A statement is a part of a script that is not for a shell.
type statement struct {
	keyword string  // of a compound statement; "elif" also stands for "else if"
	tokens  []token // without that keyword
	body    []statement
}

// A line is the tokens between two line breaks.
type line struct {
	indent int
	tokens []token
}

// parse returns the statements of a script, or those between two braces.
func (l language) parse(tokens []token) []statement {
	var lines []line
	for _, part := range splitAt(tokens, "") {
		indent := 0
		if len(part) > 0 && part[0].kind == breakToken {
			indent = int(part[0].indent)
			part = part[1:]
		}
		if len(part) > 0 {
			lines = append(lines, line{indent, part})
		}
	}
	block, _ := l.parseBlock(lines, -1)
	return block
}

// expanded returns the statements of a function, whose lines may not have been converted yet.
func expanded(body []statement) []statement {
	isRaw := len(body) == 1 && len(body[0].tokens) == 1 && body[0].tokens[0].kind == bodyToken
	if !isRaw {
		return body
	}
	l := *body[0].tokens[0].rest
	return python.parse(l.group("", 0))
}

// parseBlock converts the leading lines that are indented further than outer. Blocks of Julia are recognized in that way too.
func (l language) parseBlock(lines []line, outer int) (block []statement, rest []line) {
	for len(lines) > 0 && lines[0].indent > outer {
		first := lines[0]
		lines = lines[1:]
		block = l.parseLine(block, first.tokens)
		if n := len(block); n > 0 && block[n-1].keyword != "" && block[n-1].body == nil {
			block[n-1].body, lines = l.parseBlock(lines, first.indent)
		}
	}
	return block, lines
}

var compoundKeywords = strings.Fields("if elif elseif else for while with try except catch finally def class function case")

// parseLine appends the statements of a line to a block.
func (l language) parseLine(block []statement, tokens []token) []statement {
	for len(tokens) > 0 {
		if tokens[0].isName("async") || tokens[0].isName("export") {
			tokens = tokens[1:]
			continue
		}

		var s statement
		isCompound := tokens[0].kind == nameToken && slices.Contains(compoundKeywords, tokens[0].text)
		if isCompound {
			s, tokens = l.parseCompound(tokens)
		} else {
			s.tokens, tokens, _ = cutAt(tokens, ";")
		}
		block = append(block, s)
	}
	return block
}

// parseCompound converts a statement that starts with a keyword, and returns the rest of its line.
func (l language) parseCompound(tokens []token) (s statement, rest []token) {
	s.keyword = tokens[0].text
	s.tokens = tokens[1:]
	if s.keyword == "else" && len(s.tokens) > 0 && s.tokens[0].isName("if") {
		s.keyword = "elif"
		s.tokens = s.tokens[1:]
	}

	var body []token
	brace := slices.IndexFunc(s.tokens, func(t token) bool { return t.isGroup("{") })
	hasCondition := len(s.tokens) > 0 && s.tokens[0].isGroup("(")
	switch {
	case l == python:
		var hasColon bool
		s.tokens, body, hasColon = cutAt(s.tokens, ":")
		if !hasColon { // the keyword is the name of a variable
			return statement{tokens: tokens}, nil
		}
	case l == julia:
		s.tokens, body, _ = cutAt(s.tokens, ";")
	case brace >= 0 && brace <= 2:
		s.body = append([]statement{}, l.parse(s.tokens[brace].inner)...)
		rest = s.tokens[brace+1:]
		s.tokens = s.tokens[:brace]
		return s, rest
	case hasCondition && s.keyword != "else":
		body = s.tokens[1:]
		s.tokens = s.tokens[:1]
	default:
		body = s.tokens
		s.tokens = nil
	}

	if before, _, hasElse := cutAt(body, "else"); hasElse && l != python {
		rest = body[len(before):]
		body = before
	}
	for _, simple := range splitAt(body, ";") {
		if len(simple) > 0 {
			s.body = append(s.body, statement{tokens: simple})
		}
	}
	return s, rest
}
