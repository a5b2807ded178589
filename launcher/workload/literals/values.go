package literals

import (
	"path"
	"slices"
	"strconv"
	"strings"
)

// These control characters are placeholders and annotations in the strings that the trace computes. They are assumed not to
// occur in real paths.
const (
	unknown   = "\x00" // a part that the program computes
	anyName   = "\x01" // each name in a directory that the program has listed
	anyNumber = "\x02" // each number of a range
	doubtful  = "\x03" // follows a text that is only one of several that an unknown condition chooses from
	local     = "\x04" // precedes an absolute path that a worker has too, such as that of the script's own directory

	computedMarks = unknown + anyName + anyNumber
)

// stdinPath is the text of a stream that is the standard input.
const stdinPath = "/dev/stdin"

// Limits of a value. What exceeds them is unknown.
const (
	maxTexts = 1000
	maxItems = 200
	maxText  = 1024 // bytes
)

// A value is what is known about the result of an expression. The zero value is unknown. False and None are the empty text.
type value struct {
	texts    []string // it is each of these in turn, as the variable of a loop is
	items    []value
	isList   bool   // items has all of its elements
	object   *scope // of a module, an instance, a dictionary or a file of settings
	function *function
}

func textValue(texts ...string) value {
	isTooLong := func(text string) bool { return len(text) > maxText }
	if len(texts) > maxTexts || slices.ContainsFunc(texts, isTooLong) {
		return value{}
	}
	return value{texts: texts}
}

func listValue(items []value) value {
	if len(items) > maxItems {
		return mergeAll(items)
	}
	return value{items: items, isList: true}
}

func (v value) isUnknown() bool {
	hasParts := v.isList || v.object != nil || v.function != nil
	return v.texts == nil && !hasParts
}

// isExact reports whether v has texts, and none has a mark or a wildcard.
func (v value) isExact() bool {
	isVague := func(text string) bool { return strings.ContainsAny(text, computedMarks+doubtful+"*?") }
	return v.texts != nil && !slices.ContainsFunc(v.texts, isVague)
}

// single returns the only text of v, or [unknown] unless it has exactly one.
func (v value) single() string {
	if len(v.texts) != 1 {
		return unknown
	}
	return v.texts[0]
}

func (v value) number() (n int, ok bool) {
	n, err := strconv.Atoi(v.single())
	return n, err == nil
}

// element returns the variable of a loop over v.
func (v value) element() value {
	if v.isList {
		return mergeAll(v.items)
	}
	return value{texts: v.texts}
}

// mapTexts applies a function to each text of v.
func (v value) mapTexts(change func(string) string) value {
	var texts []string
	for _, text := range v.texts {
		texts = append(texts, change(text))
	}
	return textValue(texts...)
}

func (v value) textsOrUnknown() []string {
	if v.texts == nil {
		return []string{unknown}
	}
	return v.texts
}

// mergeAll returns a value that is each of some values in turn. Lists of the same length are merged item by item.
func mergeAll(values []value) value {
	switch len(values) {
	case 0:
		return value{}
	case 1:
		return values[0]
	}

	first := values[0]
	hasOtherShape := func(v value) bool { return !v.isList || len(v.items) != len(first.items) }
	if !slices.ContainsFunc(values, hasOtherShape) {
		return listValue(mergeColumns(values))
	}

	var texts []string
	var merged value
	for _, v := range values {
		texts = append(texts, v.texts...)
		if v.object != nil || v.function != nil {
			merged = v
		}
	}
	slices.Sort(texts)
	merged.texts = textValue(slices.Compact(texts)...).texts
	return merged
}

// mergeColumns merges the items of lists of the same length. Items that are lists again become unknown.
func mergeColumns(lists []value) (items []value) {
	for i := range lists[0].items {
		var column []value
		for _, list := range lists {
			column = append(column, value{texts: list.items[i].texts})
		}
		items = append(items, mergeAll(column))
	}
	return items
}

// oneOf returns the value that an unknown condition chooses from some alternatives. If their texts differ, they are doubtful.
func oneOf(alternatives []value) value {
	given := slices.DeleteFunc(slices.Clone(alternatives), func(v value) bool { return v.single() == "" })
	merged := mergeAll(alternatives)
	differs := func(v value) bool { return !slices.Equal(v.texts, given[0].texts) }
	if !slices.ContainsFunc(given, differs) && merged.single() != "" {
		return merged
	}
	if len(given) == 0 {
		return merged
	}
	return merged.mapTexts(func(text string) string { return strings.TrimSuffix(text, doubtful) + doubtful })
}

// combine applies a function to each pair of texts of two values.
func combine(left, right value, join func(l, r string) string) value {
	if left.texts == nil && right.texts == nil {
		return value{}
	}
	if len(left.texts)*len(right.texts) > maxTexts {
		right = value{}
	}

	var texts []string
	for _, l := range left.textsOrUnknown() {
		for _, r := range right.textsOrUnknown() {
			texts = append(texts, join(l, r))
		}
	}
	return textValue(texts...)
}

func concat(left, right value) value {
	return combine(left, right, func(l, r string) string { return l + r })
}

// joinPaths returns the path of a name in a directory.
func joinPaths(dir, name value) value {
	return combine(dir, name, func(dir, name string) string {
		if dir == "" || strings.HasPrefix(name, local) || strings.HasPrefix(name, "/") {
			return name
		}
		return dir + "/" + name
	})
}

func parentOf(file value) value {
	return file.mapTexts(func(text string) string {
		if strings.Contains(text, unknown) { // that part may have slashes
			return unknown
		}
		return path.Join(text, "..")
	})
}

func baseOf(file value) value {
	return file.mapTexts(func(text string) string { return strings.ReplaceAll(path.Base(text), "*", anyName) })
}

func withoutExtension(file value) value {
	return file.mapTexts(func(text string) string { return strings.TrimSuffix(text, path.Ext(text)) })
}

// numbers returns the variable of a loop from first to last.
func numbers(first, last int) value {
	count := last - first + 1
	if count < 0 || count > maxTexts {
		return textValue(anyNumber)
	}
	var texts []string
	for i := range count {
		texts = append(texts, strconv.Itoa(first+i))
	}
	return textValue(texts...)
}

// A truth is the result of evaluating a condition without running the program: true, false or unknown.
type truth int

const (
	maybe truth = iota
	yes
	no
)

func truthOf(b bool) truth {
	if b {
		return yes
	}
	return no
}

func (t truth) not() truth {
	if t == maybe {
		return maybe
	}
	return truthOf(t == no)
}

func (t truth) value() value {
	switch t {
	case yes:
		return textValue("1")
	case no:
		return textValue("")
	}
	return value{}
}

func (v value) truth() truth {
	switch {
	case v.isList:
		return truthOf(len(v.items) > 0)
	case !v.isExact():
		return maybe
	}
	return forAll(v, func(text string) bool { return text != "" && text != "0" })
}

// forAll returns the result of a test if it is the same for each text of v.
func forAll(v value, test func(string) bool) truth {
	if !v.isExact() {
		return maybe
	}
	first := test(v.texts[0])
	if slices.ContainsFunc(v.texts, func(text string) bool { return test(text) != first }) {
		return maybe
	}
	return truthOf(first)
}

// compare evaluates a comparison with an operator of Python or of the shell's test.
func compare(left value, operator string, right value) truth {
	if !right.isExact() || len(right.texts) > 1 {
		return maybe
	}
	switch operator {
	case "==", "=", "is", "-eq":
		return forAll(left, func(text string) bool { return text == right.single() })
	case "!=", "-ne":
		return compare(left, "==", right).not()
	}

	l, isLeftNumber := left.number()
	r, isRightNumber := right.number()
	if !isLeftNumber || !isRightNumber {
		return maybe
	}
	switch operator {
	case "<", "-lt":
		return truthOf(l < r)
	case "<=", "-le":
		return truthOf(l <= r)
	case ">", "-gt":
		return truthOf(l > r)
	case ">=", "-ge":
		return truthOf(l >= r)
	}
	return maybe
}
