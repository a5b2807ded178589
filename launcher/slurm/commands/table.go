package commands

import (
	"bufio"
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A field is a property of a row that a table can show.
type field[Row any] struct {
	letters string // format letters that select the field after a %
	names   string // names of the field, separated by spaces
	title   string // column title for squeue and sinfo; sacct uses the name
	value   func(Row) string
}

type fields[Row any] []field[Row]

// named returns the field with the given name, ignoring case, and the canonical spelling of that name. For
// an unknown name it returns a field whose value is always the text none.
func (fs fields[Row]) named(name, none string) (field[Row], string) {
	for _, f := range fs {
		for one := range strings.FieldsSeq(f.names) {
			if strings.EqualFold(one, name) {
				return f, one
			}
		}
	}
	return field[Row]{title: strings.ToUpper(name), value: always[Row](none)}, name
}

func always[Row any](text string) func(Row) string { return func(Row) string { return text } }

// A column is a field with its layout in a table.
type column[Row any] struct {
	field[Row]
	width  int // 0 means the width of each value
	right  bool
	mark   string // suffix that marks a truncated value
	suffix string
}

// maxWidth bounds the width of a column.
const maxWidth = 4096

// readWidth parses a width such as .18 at the start of text into c, and returns the rest of text.
func (c *column[Row]) readWidth(text string) string {
	text, c.right = strings.CutPrefix(strings.TrimPrefix(text, "-"), ".")
	rest := strings.TrimLeft(text, "0123456789")
	if digits := text[:len(text)-len(rest)]; digits != "" {
		c.width = min(number(digits), maxWidth)
	}
	return rest
}

// columns returns the columns that the --Format option of squeue or sinfo selects. Without that option it
// uses --format, or else the given default format.
func (fs fields[Row]) columns(o options, defaultFormat string) (list []column[Row]) {
	for _, one := range o.list("Format") {
		name, rest, sized := strings.Cut(one, ":")
		c := column[Row]{}
		if !sized {
			c.width = 20
		}
		c.field, _ = fs.named(name, "N/A")
		c.suffix = c.readWidth(rest)
		list = append(list, c)
	}
	if list != nil {
		return list
	}

	for i, part := range strings.Split(cmp.Or(o.last("format"), defaultFormat), "%") {
		c := column[Row]{field: field[Row]{value: always[Row]("")}, suffix: part}
		if i > 0 && c.readWidth(part) != "" {
			rest := c.readWidth(part)
			c.value = always[Row]("N/A")
			c.suffix = rest[1:]
			if at := slices.IndexFunc(fs, func(f field[Row]) bool { return strings.Contains(f.letters, rest[:1]) }); at >= 0 {
				c.field = fs[at]
			}
		}
		list = append(list, c)
	}
	return list
}

// line returns one line of a table.
func line[Row any](columns []column[Row], cell func(*column[Row]) string) string {
	var b strings.Builder
	for i := range columns {
		c := &columns[i]
		text := printable(cell(c))
		switch spare := c.width - utf8.RuneCountInString(text); {
		case c.width == 0: // the column has no fixed width
		case spare < 0:
			text = string([]rune(text)[:c.width-len(c.mark)]) + c.mark
		case c.right:
			b.WriteString(strings.Repeat(" ", spare))
		default:
			text += strings.Repeat(" ", spare)
		}
		b.WriteString(text)
		b.WriteString(c.suffix)
	}
	b.WriteByte('\n')
	return b.String()
}

// printable replaces control characters with '?', so that a value cannot break its line.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

func printTitles[Row any](w *bufio.Writer, columns []column[Row]) {
	w.WriteString(line(columns, func(c *column[Row]) string { return c.title })) //nolint:errcheck // Flush returns the error
}

func printRows[Row any](w *bufio.Writer, columns []column[Row], rows []Row) {
	for _, row := range rows {
		w.WriteString(line(columns, func(c *column[Row]) string { return c.value(row) })) //nolint:errcheck // Flush returns the error
	}
}
