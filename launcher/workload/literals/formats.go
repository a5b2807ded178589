package literals

import (
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

var (
	// juliaField matches a variable or an expression in a string of Julia.
	juliaField = lazyregexp.New(`\$(?:(\w+)|\(([^()]*)\))`)
	// paddedFormat matches the formats of a field that are understood, and captures the width of a number with zeros.
	paddedFormat = lazyregexp.New(`^(?:0(\d))?[dis]?$`)
)

// fill replaces each field of a text, such as {name} or {i:03d}, by its value.
func fill(text string, evaluate func(field string) value) value {
	whole := textValue("")
	for {
		before, rest, hasOpen := strings.Cut(text, "{")
		field, after, hasClose := strings.Cut(rest, "}")
		if !hasOpen || !hasClose {
			return concat(whole, textValue(text))
		}

		field, format, _ := strings.Cut(field, ":")
		whole = concat(concat(whole, textValue(before)), formatted(evaluate(field), format))
		text = after
	}
}

// sprintf replaces each field of a text, such as %s, by the next of some arguments.
func sprintf(text string, arguments value) value {
	items := arguments.items
	if !arguments.isList {
		items = []value{arguments}
	}

	text = printfField.ReplaceAllStringFunc(text, func(field string) string { return "{:" + field[1:] + "}" })
	return fill(text, inTurn(items))
}

// inTurn returns a function that returns the next item at each call.
func inTurn(items []value) func(string) value {
	return func(string) (next value) {
		if len(items) > 0 {
			next = items[0]
			items = items[1:]
		}
		return next
	}
}

func formatted(v value, format string) value {
	m := paddedFormat.FindStringSubmatch(format)
	if m == nil || v.texts == nil {
		return value{}
	}
	return padded(v, m[1])
}

// padded puts zeros before numbers. The width may be "".
func padded(v value, width string) value {
	n, _ := strconv.Atoi(width) // no width is 0
	return v.mapTexts(func(text string) string {
		if strings.ContainsAny(text, computedMarks) {
			return text
		}
		return strings.Repeat("0", max(0, min(n, maxText)-len(text))) + text
	})
}
