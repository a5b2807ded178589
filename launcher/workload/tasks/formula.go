package tasks

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// A spreadsheet program evaluates a cell that starts like a formula, and a formula can send other cells to a server or
// start a program. In tasks.csv such a cell gets an apostrophe before it. So does a cell that starts like a formula after
// its own apostrophes, so that a reader can remove one from every such cell, without knowing its column.
const escapeMark = "'"

// An origin says who has chosen the text of a cell.
type origin int

const (
	fromUser origin = iota // only = starts a formula, because a value such as "--lr 3" must stay as it was typed
	fromSite               // a task has printed the text, or a site has reported it
)

// escape returns the form of a cell that no spreadsheet evaluates.
func escape(cell string, from origin) string {
	text := strings.TrimLeft(cell, escapeMark)
	if !isFormula(text) {
		return cell
	}

	looksEscaped := len(text) < len(cell)
	if from == fromSite || looksEscaped || strings.HasPrefix(strings.TrimSpace(text), "=") {
		return escapeMark + cell
	}
	return cell
}

// unescape is the inverse of [escape].
func unescape(cell string) string {
	rest, hasMark := strings.CutPrefix(cell, escapeMark)
	if hasMark && isFormula(strings.TrimLeft(rest, escapeMark)) {
		return rest
	}
	return cell
}

func unescapeAll(cells []string) {
	for i, cell := range cells {
		cells[i] = unescape(cell)
	}
}

// isFormula reports whether some spreadsheet program may evaluate a text.
func isFormula(text string) bool {
	for i, r := range text {
		switch r {
		case '=', '@', '\t', '\r':
			return true
		case '+', '-':
			return !isSignedNumber(text[i:])
		}
		if !unicode.IsSpace(r) {
			break
		}
	}
	return false
}

// isSignedNumber reports whether a text that starts with a sign is a number.
func isSignedNumber(text string) bool {
	text = strings.TrimRight(text, " ")
	_, err := strconv.ParseFloat(text, 64)
	return !errors.Is(err, strconv.ErrSyntax) || strings.EqualFold(text[1:], "nan") // C's printf prints -nan
}

// isOwnTable reports whether the parameters are the columns of a tasks.csv. The name and place of the file do not count.
func isOwnTable(params []Param) bool {
	has := func(name string) bool {
		return slices.ContainsFunc(params, func(p Param) bool { return p.Column && p.Name == name })
	}
	return has("task") && has("state") && has(runColumn)
}

// unescapeOwnTable restores the names and values of a sheet that is a tasks.csv. It does not change other sheets.
func unescapeOwnTable(params []Param) {
	if !isOwnTable(params) {
		return
	}
	for i := range params {
		params[i].Name = strings.TrimSpace(unescape(params[i].Name))
		unescapeAll(params[i].Values)
	}
}

// originsOf returns the origin of each parameter's name and values. In a sweep over the table of an earlier one, the
// columns after that sweep's own values still hold the text that its tasks have printed.
func originsOf(params []Param) []origin {
	origins := make([]origin, len(params))
	if !isOwnTable(params) {
		return origins
	}

	from := fromUser
	for i, p := range params {
		name := p.Name[strings.LastIndexByte(p.Name, '.')+1:] // without the prefixes of still earlier sweeps
		if slices.Contains(columns[1:], name) {
			from = fromSite
		}
		if p.Column {
			origins[i] = from
		}
	}
	return origins
}
