package tasks

import (
	"slices"
	"strings"
)

// A scanner splits the text of a sheet into rows. Package encoding/csv does not say which cells were quoted, and it
// lets a stray quote swallow the following rows. A copy of a scanner continues independently.
type scanner struct {
	text        string // the unread part
	line        int    // the number of its first line
	delimiter   string
	onlyReturns bool // the file has no line feed, so a carriage return in a cell is a line break too
}

// A row is a line of a sheet, or several if a quoted cell has line breaks.
type row struct {
	line  int
	text  string // its first line
	last  string // its last line, if it has several
	cells []cell
}

type cell struct {
	value  string
	raw    string // like value, but with the spaces around the cell
	quotes quoting
}

type quoting int

const (
	unquoted   quoting = iota
	wellQuoted         // the value was in quotes
	strayQuote         // the value starts with a quote that has no partner at the end of the cell
)

// skipLine returns the next line, without regard to quotes.
func (s *scanner) skipLine() (line string) {
	line, s.text = cutLine(s.text)
	s.line++
	return line
}

// row returns the next row. It reuses the memory of cells.
func (s *scanner) row(cells []cell) row {
	start := s.text
	r := row{line: s.line, cells: cells[:0]}
	for more := true; more; {
		r.cells = append(r.cells, s.cell())
		s.text, more = strings.CutPrefix(s.text, s.delimiter)
	}

	var rest string
	r.text, rest = cutLine(start[:len(start)-len(s.text)])
	for rest != "" {
		r.last, rest = cutLine(rest)
		s.line++
	}
	s.skipLine()
	return r
}

// split returns the row that one line would be on its own.
func (s *scanner) split(line string, number int) row {
	alone := scanner{text: line, line: number, delimiter: s.delimiter}
	return alone.row(nil)
}

// cell reads up to the delimiter or line end that follows the next cell.
func (s *scanner) cell() cell {
	raw := s.unquotedPrefix(s.text)
	c := cell{value: trim(raw), raw: raw}
	if !strings.HasPrefix(c.value, `"`) {
		s.text = s.text[len(raw):]
		return c
	}

	start := strings.IndexByte(raw, '"') + 1
	inner, after, isClosed := cutAtClosingQuote(s.text[start:])
	spaces := s.unquotedPrefix(after)
	if !isClosed || trim(spaces) != "" {
		s.text = s.text[len(raw):]
		c.quotes = strayQuote
		return c
	}

	end := len(s.text) - len(after) + len(spaces)
	c = cell{value: strings.ReplaceAll(inner, `""`, `"`), raw: s.text[:end], quotes: wellQuoted}
	s.text = s.text[end:]
	if strings.Contains(c.value, "\r") {
		c.value = s.withLineFeeds(c.value)
	}
	if start == 1 && spaces == "" {
		c.raw = c.value
	}
	return c
}

// withLineFeeds converts the line breaks in a quoted cell.
func (s *scanner) withLineFeeds(value string) string {
	if s.onlyReturns {
		return strings.ReplaceAll(value, "\r", "\n")
	}
	lines := strings.Split(value, "\n")
	for i := range len(lines) - 1 {
		lines[i] = strings.TrimRight(lines[i], "\r")
	}
	return strings.Join(lines, "\n")
}

// unquotedPrefix returns the text before the first delimiter or line end.
func (s *scanner) unquotedPrefix(text string) string {
	first := s.delimiter[0]
	for i := range len(text) {
		c := text[i]
		isDelimiter := c == first && strings.HasPrefix(text[i:], s.delimiter)
		if isDelimiter || c == '\n' || c == '\r' {
			return text[:i]
		}
	}
	return text
}

// cutAtClosingQuote cuts a text around its first quote that is not doubled.
func cutAtClosingQuote(text string) (before, after string, found bool) {
	for from := 0; ; {
		i := strings.IndexByte(text[from:], '"')
		if i < 0 {
			return "", "", false
		}
		from += i + 1
		if !strings.HasPrefix(text[from:], `"`) {
			return text[:from-1], text[from:], true
		}
		from++
	}
}

// width returns the number of cells up to the last one that is not blank.
func (r *row) width() int {
	n := len(r.cells)
	for n > 0 && r.cells[n-1].isBlank() {
		n--
	}
	return n
}

// filled returns the number of cells that are not blank.
func (r *row) filled() (n int) {
	for _, c := range r.cells {
		if !c.isBlank() {
			n++
		}
	}
	return n
}

// first returns the position of the first cell that is not blank, or -1.
func (r *row) first() int {
	return slices.IndexFunc(r.cells, func(c cell) bool { return !c.isBlank() })
}

// isQuoted reports whether all cells are in quotes.
func (r *row) isQuoted() bool {
	return !slices.ContainsFunc(r.cells, func(c cell) bool { return c.quotes != wellQuoted })
}

func (c cell) isBlank() bool { return trim(c.value) == "" }

// isDitto reports whether a cell is a single quote, which people write for "the same as above".
func (c cell) isDitto() bool { return c.quotes == strayQuote && c.value == `"` }
