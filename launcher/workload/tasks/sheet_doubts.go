package tasks

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// This file finds the rows that fit the header of a sheet, but may not be meant as tasks, or not with those values. A run
// refuses them unless it has --as-data.

// skipHint is the hint for a row that may be no task.
const skipHint = `to skip it, start the line with "# "` + asDataHint

// doubtAbout returns an error if a row is doubtful wherever it is in the sheet.
func (s *sheet) doubtAbout(r *row) error {
	switch {
	case s.startsWithHash(r):
		return hashError(r.line, r.text)
	case len(s.names) > 1 && r.isSection():
		return sectionError(r)
	case s.resemblesHeader(r):
		return hint.Errorf(fmt.Errorf("line %d looks like another header: %s", r.line, excerpt(r.text)), skipHint)
	}

	for _, at := range s.used {
		c := r.cells[at]
		switch {
		case c.quotes == strayQuote:
			err := fmt.Errorf("line %d: the cell %s of column %s has a stray quote", r.line, excerpt(c.value), s.names[at])
			return hint.Errorf(err, `write out the value without it, or put the whole cell in quotes and write "" for a quote inside it`+asDataHint)
		case s.hasDecimalComma(c):
			err := fmt.Errorf("line %d: the cell %s of column %s may have a decimal comma, which most programs misread", r.line, excerpt(c.value), s.names[at])
			return hint.Errorf(err, "write numbers with a decimal point, and without separators for thousands"+asDataHint)
		}
	}
	return nil
}

// startsWithHash reports whether a row starts with a #, after any empty margin. Quotes mark the # as data,
// unless the other cells are empty: a spreadsheet also quotes a comment that has a comma.
func (l *layout) startsWithHash(r *row) bool {
	at := r.first()
	if at > l.first || !strings.HasPrefix(r.cells[at].value, "#") {
		return false
	}
	isAlone := len(l.names) > l.first+1 && r.filled() == 1
	return r.cells[at].quotes != wellQuoted || isAlone
}

// repeatsHeader reports whether a row is a copy of the header, as in files that were joined. With one column, such a row
// may also be a task.
func (l *layout) repeatsHeader(r *row) bool {
	names := l.header.cells[:l.header.width()]
	isSame := func(a, b cell) bool { return trim(a.value) == trim(b.value) }
	return len(names) > 1 && slices.EqualFunc(r.cells[:len(names)], names, isSame)
}

// resemblesHeader reports whether a row has the names of the used columns in their places, or consists of names of columns.
func (l *layout) resemblesHeader(r *row) bool {
	differs := func(at int) bool { return !strings.EqualFold(r.cells[at].value, l.names[at]) }
	if len(l.used) > 0 && !slices.ContainsFunc(l.used, differs) {
		return true
	}

	seen := -1 // the position of the previous name
	isReordered := false
	for _, c := range r.cells[l.first:len(l.names)] {
		position, isName := l.positions[c.value]
		if !isName {
			return false
		}
		isReordered = isReordered || position < seen
		seen = position
	}
	return isReordered
}

// isProse reports whether the cells of a row that have line breaks are plain text, such as an address or a prompt. Each
// delimiter in them is then followed by a space, unlike those of the header.
func (s *sheet) isProse(r *row) bool {
	spaced := s.delimiter + " "
	mayHoldRows := func(c cell) bool {
		return strings.ContainsAny(c.value, "\r\n") && strings.Count(c.value, s.delimiter) > strings.Count(c.value, spaced)
	}
	return !strings.Contains(s.header.text, spaced) && !slices.ContainsFunc(r.cells, mayHoldRows)
}

// isDittoRow reports whether a line is a row with a ditto mark if none of its quotes encloses a cell. Two marks in one
// line would otherwise hide the delimiter between them.
func (s *sheet) isDittoRow(line string) bool {
	cells := strings.Split(line, s.delimiter)
	return len(cells) == len(s.names) && slices.ContainsFunc(cells, func(text string) bool { return trim(text) == `"` })
}

// commaNumber matches a number with a decimal comma, or with commas between its thousands and a decimal point.
var commaNumber = lazyregexp.New(`^[-+]?((\d+|\d{1,3}([.'\pZ]\d{3})+),\d+|\d{1,3}(,\d{3})+\.\d+)([eE][-+]?\d+)?\pZ?%?$`)

// hasDecimalComma reports whether a cell may be a number with a comma. Quotes mark the cell as text, unless the delimiter
// requires them, or the sheet also has them around its names.
func (s *sheet) hasDecimalComma(c cell) bool {
	if !strings.Contains(c.value, ",") {
		return false
	}
	isText := c.quotes == wellQuoted && s.delimiter != "," && s.header.cells[0].quotes != wellQuoted
	return !isText && commaNumber.MatchString(c.value)
}

// totalLabels are the words with which spreadsheets and people start a row of totals.
var totalLabels = []string{"total", "totals", "grand total", "totaal", "totale", "gesamt", "summe"}

// totalError returns an error if a row looks like the totals of the rows above it.
func (s *sheet) totalError(r *row) error {
	if len(s.names) == 1 || len(s.params[0].Values) == 0 {
		return nil
	}

	label := strings.TrimSuffix(r.cells[r.first()].value, ":")
	isLabel := func(word string) bool { return len(word) == len(label) && strings.EqualFold(word, label) }
	isSum := label == "Sum" || label == "SUM" // "sum" is a usual value of a parameter
	if !isSum && !slices.ContainsFunc(totalLabels, isLabel) {
		return nil
	}
	return hint.Errorf(fmt.Errorf("line %d looks like a row of totals: %s", r.line, excerpt(r.text)), skipHint)
}

// unitsError returns an error if the first row looks like the units of the columns. Only such a row lacks the first
// cell, and has text above a number.
func (s *sheet) unitsError() error {
	labels := s.params[s.first].Values
	onlyFirstIsEmpty := len(labels) > 1 && labels[0] == "" && !slices.Contains(labels[1:], "")
	if !onlyFirstIsEmpty {
		return nil
	}

	isNumber := func(text string) bool {
		_, err := strconv.ParseFloat(text, 64)
		return err == nil
	}
	first := row{cells: make([]cell, len(s.params))}
	for i, p := range s.params {
		first.cells[i].raw = p.Values[0]
	}
	for _, p := range s.params {
		isUnit := p.Values[0] != "" && !isNumber(p.Values[0]) && isNumber(p.Values[1])
		if isUnit && !s.isEarlier(&first) {
			err := fmt.Errorf("the row below the header in line %d looks like units, such as %s for column %s", s.header.line, excerpt(p.Values[0]), p.Name)
			return hint.Errorf(err, skipHint)
		}
	}
	return nil
}
