package tasks

import (
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A part is either literal text or a placeholder.
type part struct {
	text        string
	placeholder placeholder
	word        int // selects one word of the value, counted from 1; 0 means the whole value
	modifier    modifier
}

// of returns the text that replaces a placeholder whose parameter has the given value.
func (p part) of(value string) string {
	if p.word > 0 {
		words := strings.Fields(value)
		if p.word > len(words) { // [Command.CheckWords] refuses such a value
			return ""
		}
		value = words[p.word-1]
	}
	return p.modifier.apply(value)
}

// A placeholder identifies the value that replaces {}, {#} or {NAME}. It is an index in Sweep.Params, or a
// negative constant such as numberPlaceholder.
type placeholder int

const (
	noPlaceholder     placeholder = -1 - iota
	numberPlaceholder             // the task's number
	arrayPlaceholder              // the task's number with the leading zeros of --array
)

// A modifier follows the name in a placeholder, and selects a part of a path. The rules are those of GNU parallel.
type modifier string

const (
	whole       modifier = ""
	noExtension modifier = "."
	baseName    modifier = "/"
	dirName     modifier = "//"
	stem        modifier = "/."
)

// modifiers lists each modifier before those that are its suffixes.
var modifiers = []modifier{stem, dirName, baseName, noExtension}

// apply returns the selected part of a value.
func (m modifier) apply(value string) string {
	separators := "/"
	if runtime.GOOS == "windows" { // values keep their backslashes if all workers run on Windows
		separators = `/\`
	}

	switch m {
	case noExtension:
		if i := strings.LastIndexAny(value, separators+"."); i >= 0 && value[i] == '.' {
			return value[:i]
		}
	case baseName:
		return value[strings.LastIndexAny(value, separators)+1:]
	case stem:
		return noExtension.apply(baseName.apply(value))
	case dirName: // as dirname(1). Unlike path.Dir, it keeps ".." and "./".
		name := strings.TrimRight(value, separators)
		dir := strings.TrimRight(name[:strings.LastIndexAny(name, separators)+1], separators)
		switch {
		case dir != "":
			return dir
		case strings.IndexAny(value, separators) == 0:
			return value[:1]
		}
		return "."
	}
	return value
}

// HasPlaceholder reports whether an argument contains a placeholder.
func (s *Sweep) HasPlaceholder(word string) bool {
	isPlaceholder := func(p part) bool { return p.placeholder != noPlaceholder }
	return strings.Contains(word, "{") && slices.ContainsFunc(s.parts(word), isPlaceholder)
}

// IsPlaceholder reports whether {name} is a placeholder. The name may end with a modifier.
func (s *Sweep) IsPlaceholder(name string) bool { return s.lookup(name).placeholder != noPlaceholder }

// braces matches possible placeholders. The name of a column may be any text.
var braces = lazyregexp.New(`\{([^{}]*)\}`)

// parts splits an argument into literal text and placeholders.
func (s *Sweep) parts(word string) (list []part) {
	from := 0
	for _, at := range braces.FindAllStringIndex(word, -1) {
		name := word[at[0]+1 : at[1]-1]
		p := s.lookup(name)
		isVariable := name != "" && strings.HasSuffix(word[:at[0]], "$")
		if p.placeholder == noPlaceholder || isVariable {
			continue
		}

		if at[0] > from {
			list = append(list, part{text: word[from:at[0]], placeholder: noPlaceholder})
		}
		list = append(list, p)
		from = at[1]
	}

	if from < len(word) || len(list) == 0 {
		list = append(list, part{text: word[from:], placeholder: noPlaceholder})
	}
	return list
}

// lookup returns the part for the text between two braces. A name such as "No." takes precedence over a modifier.
func (s *Sweep) lookup(text string) part {
	if text == "#" {
		return part{placeholder: numberPlaceholder}
	}
	if p := s.placeholder(text); p != noPlaceholder {
		return part{placeholder: p}
	}
	name, m := cutModifier(text)
	if p := s.placeholder(name); p != noPlaceholder {
		return part{placeholder: p, modifier: m}
	}
	if word := wordNumber(name); word > 0 && s.hasWords() {
		return part{placeholder: placeholder(s.Each()), word: word, modifier: m}
	}
	return part{placeholder: noPlaceholder}
}

func cutModifier(text string) (name string, m modifier) {
	for _, m := range modifiers {
		if name, ok := strings.CutSuffix(text, string(m)); ok {
			return name, m
		}
	}
	return text, whole
}

// placeholder returns the placeholder for the value with the given name, or noPlaceholder.
func (s *Sweep) placeholder(name string) placeholder {
	if name == "" && len(s.Params) == 0 {
		return arrayPlaceholder
	}
	if i := slices.IndexFunc(s.Params, func(p Param) bool { return p.Name == name || (p.Array && name == "") }); i >= 0 {
		return placeholder(i)
	}
	return noPlaceholder
}

// usesBraces matches programs whose own language uses braces.
var usesBraces = lazyregexp.New(`(^|[\s/;|&(])([gmn]?awk|perl|ruby|jq|sed|find)(\s|$)`)

// usesModifiers matches programs that replace {.} and the like themselves.
var usesModifiers = lazyregexp.New(`(^|[\s/;|&(])(parallel|fd|fdfind)(\s|$)`)

// CheckPlaceholders returns an error if the command contains a {name} that matches no parameter, because every
// task would receive it unchanged. It accepts any braces in an argument that may be the text of a program.
func (s *Sweep) CheckPlaceholders(typed []string) error {
	mayBeProgram := false
	for i, w := range typed {
		mayBeProgram = mayBeProgram || usesBraces.MatchString(w)
		isProgram := i > 0 && slices.Contains([]string{"-c", "-e", "--eval"}, typed[i-1])
		if isProgram || (mayBeProgram && !s.isMisspelledColumn(w)) {
			continue
		}

		for _, at := range braces.FindAllStringSubmatchIndex(w, -1) {
			afterSigil := at[0] > 0 && strings.ContainsRune("$@{", rune(w[at[0]-1]))
			beforeBrace := at[1] < len(w) && w[at[1]] == '}'
			text := w[at[2]:at[3]]
			isNested := slices.Contains(modifiers, modifier(text)) && slices.ContainsFunc(typed, usesModifiers.MatchString)
			if afterSigil || beforeBrace || isNested {
				continue
			}
			if err := s.checkPlaceholder(text, at[1]-at[0] == len(w)); err != nil {
				return err
			}
		}
	}
	return nil
}

// isMisspelledColumn reports whether a whole argument is nearly the placeholder of a column.
func (s *Sweep) isMisspelledColumn(word string) bool {
	m := braces.FindStringSubmatch(word)
	if m == nil || m[0] != word || slices.Contains([]string{"print", "next", "exit"}, m[1]) {
		return false
	}
	name, _ := cutModifier(m[1])
	return columnName.MatchString(name) && format.Nearest(name, s.Columns()) != ""
}

// columnName matches a name of several words, which is neither JSON nor a list for the shell.
var columnName = lazyregexp.New(`^\pL[\pL\pN_.-]*( [\pL\pN_.-]+)*$`)

// checkPlaceholder returns an error if the text between two braces looks like a placeholder, but is none. IsAlone
// means that the braces enclose a whole argument.
func (s *Sweep) checkPlaceholder(text string, isAlone bool) error {
	name, m := cutModifier(text)
	if text == "" || s.IsPlaceholder(text) {
		return nil
	}

	var known []string
	for _, p := range s.Params {
		known = append(known, p.Name)
	}
	if name == "" {
		return hint.Errorf(fmt.Errorf("the command contains {%s}, but the sweep has no --each", text), "add the name of a value, as in {%s%s}", known[0], m)
	}

	columns := s.Columns()
	isRange := strings.Contains(name, "..")                       // such as {a..z}
	isOddName := isAlone && !strings.ContainsAny(name, `,:;=$"'`) // such as {1} or {mass (g)}
	isName := gridName.MatchString(name) || (columns != nil && (columnName.MatchString(name) || isOddName))
	if !isName || isRange {
		return nil
	}

	problem := "no --grid parameter has that name"
	advice := fmt.Sprintf("add --grid %s=VALUES, or --grid '%[1]s={%[1]s}' to pass the text unchanged", name)
	if columns != nil {
		problem = "the table has no such column"
		advice = "its columns are " + format.Shortened("{"+strings.Join(columns, "}, {")+"}", 300)
	}
	if n := format.Nearest(name, known); n != "" {
		advice = fmt.Sprintf("did you mean {%s%s}?", n, m)
	}
	return hint.Errorf(fmt.Errorf("the command contains {%s}, but %s", text, problem), "%s", advice)
}
