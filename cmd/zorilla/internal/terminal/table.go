package terminal

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

// A Table writes rows in aligned columns. If the table is wider than the terminal, its last column is
// truncated. If it is still too wide, each row is written as a block with one line per cell. Output that
// is not a terminal has no width limit.
type Table struct {
	out      io.Writer
	width    int // terminal width; 0 if out is not a terminal
	headings []string
	rows     [][]string
	widths   []int // column widths, once rows were written as columns
	block    bool  // rows are written as blocks
}

const (
	gap             = 2  // spaces between columns
	minLastWidth    = 12 // minimum width of a truncated last column
	usefulLastWidth = 20 // width of the last column for which [Table.DropToFit] makes room
)

// NewTable returns a Table with the given column headings.
func NewTable(out io.Writer, headings ...string) *Table {
	return &Table{out: out, width: WidthOf(out), headings: headings}
}

// WidthOf returns the width of the terminal out in columns, or 0 if out is not a terminal.
func WidthOf(out io.Writer) int {
	f, ok := out.(*os.File)
	if p, plain := out.(PlainFile); plain {
		f = p.File
		ok = true
	}
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil || width <= 0 {
		return 80
	}
	return width
}

// Row adds a row with one cell for each column. A cell is shown on one line.
func (t *Table) Row(cells ...string) {
	for i, c := range cells {
		cells[i] = CutTo(strings.ReplaceAll(c, "\n", " "), 1<<16)
	}
	t.rows = append(t.rows, cells)
}

// Drop removes the column with the given heading. It must be called after the last Row and before the
// first Flush.
func (t *Table) Drop(head string) {
	i := slices.Index(t.headings, head)
	t.headings = slices.Delete(t.headings, i, i+1)
	for n, row := range t.rows {
		t.rows[n] = slices.Delete(row, i, i+1)
	}
}

// DropToFit drops the given columns, in order, until the table fits the terminal. See [Table.Drop].
func (t *Table) DropToFit(heads ...string) {
	for _, head := range heads {
		widths, before := t.measure(append([][]string{t.headings}, t.rows...), nil)
		if t.width == 0 || before+min(widths[len(widths)-1], usefulLastWidth) <= t.width {
			return
		}
		t.Drop(head)
	}
}

// measure returns the width of each column, and the offset of the last one.
func (t *Table) measure(rows [][]string, minWidths []int) (widths []int, before int) {
	widths = make([]int, len(t.headings))
	copy(widths, minWidths)
	for _, r := range rows {
		for i, c := range r {
			widths[i] = max(widths[i], utf8.RuneCountInString(c))
		}
	}

	for _, w := range widths[:len(widths)-1] {
		before += w + gap
	}
	return widths, before
}

// Flush writes the buffered rows. The first call also writes the headings. Later calls use the same
// columns, so the first call can pass minimum column widths in minWidths.
func (t *Table) Flush(minWidths ...int) error {
	rows := t.rows
	if t.widths == nil {
		rows = append([][]string{t.headings}, rows...)
	} else {
		minWidths = t.widths
	}

	widths, before := t.measure(rows, minWidths)
	last := len(widths) - 1
	end := widths[last]
	if t.width > 0 && before+end > t.width {
		end = t.width - before
	}
	if minEnd := min(minLastWidth, widths[last]); end < minEnd {
		t.block = t.widths == nil
		end = minEnd
	}

	if t.block {
		return t.blocks()
	}

	t.widths = widths
	t.rows = nil
	var b strings.Builder
	for _, r := range rows {
		var line strings.Builder
		for i, c := range r {
			if i == last {
				line.WriteString(CutTo(c, end))
				break
			}
			fmt.Fprintf(&line, "%-*s", widths[i]+gap, c)
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}

	_, err := io.WriteString(t.out, b.String())
	return err
}

// blocks writes each row with one line per cell. It omits cells that are empty or "-".
func (t *Table) blocks() error {
	head := 0
	for _, h := range t.headings[1:] {
		head = max(head, utf8.RuneCountInString(h))
	}
	var b strings.Builder
	for _, r := range t.rows {
		b.WriteString(CutTo(r[0], t.width) + "\n")
		for i, c := range r[1:] {
			if c != "" && c != "-" {
				b.WriteString(CutTo(fmt.Sprintf("  %-*s  %s", head, strings.ToLower(t.headings[i+1]), c), t.width) + "\n")
			}
		}
	}
	t.rows = nil
	_, err := io.WriteString(t.out, b.String())
	return err
}
