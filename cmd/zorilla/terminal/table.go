package terminal

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

// A Table is written in aligned columns. Where that is wider than the terminal
// its last column is cut, and where not even that helps each row becomes a
// block, a line for each cell. What is no terminal is as wide as need be.
type Table struct {
	out   io.Writer
	width int // of the terminal; 0: it is none
	heads []string
	rows  [][]string
	begun []int // widths of the columns, once it was begun in columns
	block bool  // it was begun in blocks
}

const (
	gap      = 2  // between columns
	leastEnd = 12 // characters that are left of the last column
)

func NewTable(out io.Writer, heads ...string) *Table {
	return &Table{out: out, width: WidthOf(out), heads: heads}
}

// WidthOf returns how many columns a terminal has; 0 when out is none.
func WidthOf(out io.Writer) int {
	f, ok := out.(*os.File)
	if p, plain := out.(PlainFile); plain {
		f, ok = p.File, true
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

// Row adds a row, with a cell for each column. Cells are a line each.
func (t *Table) Row(cells ...string) {
	for i, c := range cells {
		cells[i] = CutTo(c, 1<<16)
	}
	t.rows = append(t.rows, cells)
}

// Flush writes the rows that there are, the first time below the heads. Rows that come later
// are written in the same columns; least has widths that they are expected to need.
func (t *Table) Flush(least ...int) error {
	rows := t.rows
	if t.begun == nil {
		rows = append([][]string{t.heads}, rows...)
	} else {
		least = t.begun
	}
	widths := make([]int, len(t.heads))
	copy(widths, least)
	for _, r := range rows {
		for i, c := range r {
			widths[i] = max(widths[i], utf8.RuneCountInString(c))
		}
	}
	before := 0 // the last column
	last := len(widths) - 1
	for _, w := range widths[:last] {
		before += w + gap
	}
	end := widths[last]
	if t.width > 0 && before+end > t.width {
		end = t.width - before
	}
	if least := min(leastEnd, widths[last]); end < least {
		t.block, end = t.begun == nil, least
	}
	if t.block {
		return t.blocks()
	}
	t.begun, t.rows = widths, nil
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

// blocks writes each row as lines of their own. Cells that say nothing are left
// out.
func (t *Table) blocks() error {
	head := 0
	for _, h := range t.heads[1:] {
		head = max(head, utf8.RuneCountInString(h))
	}
	var b strings.Builder
	for _, r := range t.rows {
		b.WriteString(CutTo(r[0], t.width) + "\n")
		for i, c := range r[1:] {
			if c != "" && c != "-" {
				b.WriteString(CutTo(fmt.Sprintf("  %-*s  %s", head, strings.ToLower(t.heads[i+1]), c), t.width) + "\n")
			}
		}
	}
	t.rows = nil
	_, err := io.WriteString(t.out, b.String())
	return err
}
