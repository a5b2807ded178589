package tasks

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// TableName is the name of the file in an output directory that lists the outcome of each task.
const TableName = "tasks.csv"

// eachColumn is the name of the column for the value of --each.
const eachColumn = "value"

// arrayColumn is the name of the column for the number of --array, in a sweep with --grid.
const arrayColumn = "array"

// maxResult is the maximum number of bytes of a task's last output line in the table, unless the line is a
// JSON object.
const maxResult = 1000

// A Table has one row for each task of a sweep. It is stored as a text of JSON lines (see
// [Table.ReadState]), and exported as tasks.csv. That is standard CSV, in which a cell that a spreadsheet would evaluate
// starts with an extra apostrophe.
//
// A Table is not safe for concurrent use, even by readers.
type Table struct {
	sweep      *Sweep
	origins    []origin // of the sweep's parameters
	rows       rows
	done       int
	failed     int
	stopped    int
	skipped    int
	cancelled  int
	dropped    int
	hasObjects bool    // some result may be a JSON object
	scanned    keyScan // the keys of the first rows, which [Table.Keys] need not parse again

	running map[int]Place // by index; see [Table.ShowRunning]
}

// NewTable returns the table of a sweep in which no task has run.
func NewTable(s *Sweep) *Table {
	return &Table{sweep: s, origins: originsOf(s.Params), rows: newRows(s.Count())}
}

// SpillTo lets the table move results to an empty file, so that its memory use does not depend on their
// length. If a write fails, the results stay in memory. If a read fails, [Table.Row] returns an empty result
// and [Table.Write] returns the error.
func (t *Table) SpillTo(file SpillFile) { t.rows.spill.file = file }

// Row returns the outcome of the task with the given index.
func (t *Table) Row(index int) Row { return t.rows.get(index) }

// State returns the state of the task with the given index. It is faster than [Table.Row].
func (t *Table) State(index int) State { return t.rows.state(index) }

// Set replaces the row of the task with the given index.
func (t *Table) Set(index int, r Row) {
	t.count(t.State(index), -1)
	t.count(r.State, +1)
	t.rows.set(index, r)
	delete(t.running, index)
	t.hasObjects = t.hasObjects || strings.Contains(r.Result, "{") || r.Extracted != ""
	if index < t.scanned.rows {
		t.scanned = keyScan{}
	}
}

// A Place is the location of a running task.
type Place struct{ Site, Host string }

// ShowRunning makes [Table.Write] show the tasks with the given indices as running, until the next call or until their
// rows are set. It affects no other method, and only unfinished tasks. It takes ownership of the map, and reports whether
// the output of Write has changed.
func (t *Table) ShowRunning(running map[int]Place) (changed bool) {
	maps.DeleteFunc(running, func(index int, _ Place) bool { return !t.State(index).Unfinished() })
	changed = !maps.Equal(running, t.running)
	t.running = running
	return changed
}

func (t *Table) count(s State, n int) {
	switch s {
	case Done:
		t.done += n
	case Failed:
		t.failed += n
	case Stopped:
		t.stopped += n
	case Skipped:
		t.skipped += n
	case Cancelled:
		t.cancelled += n
	case Dropped:
		t.dropped += n
	}
}

// Count returns the number of tasks in state s.
func (t *Table) Count(s State) int {
	switch s {
	case Done:
		return t.done
	case Failed:
		return t.failed
	case Stopped:
		return t.stopped
	case Skipped:
		return t.skipped
	case Cancelled:
		return t.cancelled
	case Dropped:
		return t.dropped
	}
	return t.Unfinished() - t.failed - t.stopped
}

// Unfinished returns the number of tasks that are [State.Unfinished].
func (t *Table) Unfinished() int {
	return t.sweep.Count() - t.done - t.skipped - t.cancelled - t.dropped
}

// head returns the names of the columns that precede those for keys.
func (t *Table) head() []string {
	return slices.Concat(columns[:1], t.sweep.ParamColumns(), columns[1:len(columns)-2])
}

// ParamColumns returns the name in tasks.csv of each parameter. A column of --table gets the prefix "table." if another
// column has its name.
func (s *Sweep) ParamColumns() (names []string) {
	for _, p := range s.Params {
		isTaken := func(name string) bool {
			isOtherParam := name != p.Name && s.placeholder(name) != noPlaceholder
			return slices.Contains(columns, name) || (name == eachColumn && s.Each() >= 0) || isOtherParam
		}

		name := cmp.Or(p.Name, eachColumn)
		for p.Column && isTaken(name) {
			name = "table." + name
		}
		names = append(names, name)
	}
	return names
}

// appendHead appends the header line.
func (t *Table) appendHead(b []byte, keys []string) []byte {
	head := t.fullHead(keys)
	params := head[1:][:len(t.sweep.Params)]
	b = t.appendValues(append(b, head[0]...), params)
	return append(appendCells(b, fromSite, head[1+len(params):]...), '\n')
}

// fullHead returns the names of all columns. A key that is empty or names another column gets the prefix "result.".
func (t *Table) fullHead(keys []string) []string {
	head := t.head()
	for _, key := range keys {
		isTaken := func(name string) bool {
			return slices.Contains(columns, name) || slices.Contains(head, name) || (name != key && slices.Contains(keys, name))
		}

		name := key
		for name == "" || isTaken(name) {
			name = "result." + name
		}
		head = append(head, name)
	}
	return append(head, outdatedColumn, runColumn)
}

// appendRow appends the cells of a task. Keyed holds those of the columns for keys.
func (t *Table) appendRow(b []byte, index int, r Row, keyed []string) []byte {
	b = strconv.AppendInt(b, int64(t.sweep.Number(index)), 10)
	b = t.appendValues(b, t.sweep.Values(index))
	return r.appendTo(b, keyed)
}

// appendValues appends one cell for each parameter of the sweep.
func (t *Table) appendValues(b []byte, cells []string) []byte {
	for i, from := range t.origins {
		b = appendCells(b, from, cells[i])
	}
	return b
}

// appendCells appends cells to a line of CSV, each after a comma.
func appendCells(b []byte, from origin, cells ...string) []byte {
	for _, cell := range cells {
		b = appendCell(append(b, ','), escape(cell, from))
	}
	return b
}

// appendCell appends one cell, quoted according to RFC 4180.
func appendCell(b []byte, cell string) []byte {
	if !needsQuotes(cell) {
		return append(b, cell...)
	}
	b = append(b, '"')
	for part := range strings.SplitAfterSeq(cell, `"`) {
		b = append(append(b, part...), '"') // doubles a quote, or closes the cell after the last part
	}
	return b
}

func needsQuotes(cell string) bool {
	for i := range len(cell) { // several times faster than strings.ContainsAny for short cells
		switch cell[i] {
		case '"', ',', '\r', '\n':
			return true
		case ';', '\t': // LibreOffice also splits a line at these
			if isFormula(cell[i+1:]) {
				return true
			}
		}
	}
	return len(trim(cell)) < len(cell)
}

// writeSize is the number of bytes that are collected for one write.
const writeSize = 64 << 10

// Write writes the whole table as CSV.
func (t *Table) Write(w io.Writer) error {
	t.rows.spill.readErr = nil
	scan := t.scanKeys()
	keys := scan.names()
	b := t.appendHead(nil, keys)

	printed := positionsOf(scan.printed, 0)
	extracted := positionsOf(scan.extracted, len(scan.printed))
	values := make([]string, len(keys))

	for i := range t.sweep.Count() {
		if t.State(i) == Dropped {
			continue
		}
		row := t.Row(i)
		if at, ok := t.running[i]; ok {
			row = Row{State: Running, Site: at.Site, Host: at.Host}
		}
		clear(values)
		printed.fill(values, row.Result)
		extracted.fill(values, row.Extracted)
		b = append(t.appendRow(b, i, row, values), '\n')
		if len(b) > writeSize {
			if _, err := w.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}

	_, err := w.Write(b)
	return errors.Join(err, t.rows.spill.readErr)
}

// colourCode matches the escape sequences with which programs colour their output or move the cursor.
var colourCode = lazyregexp.New(`\x1b\[[0-?]*[ -/]*[@-~]`)

// LastLine returns the last non-blank line of text in the form stored in the table: as valid UTF-8, and
// without control characters other than tab. It truncates the line to 1000 bytes, unless the line is a JSON
// object of at most [MaxObject] bytes. Text may be the tail of a longer output.
func LastLine(text []byte) string {
	text = bytes.TrimRight(text, "\r\n \t")
	line := text[bytes.LastIndexByte(text, '\n')+1:]
	line = line[bytes.LastIndexByte(line, '\r')+1:] // a progress bar overwrites its own line
	if bytes.IndexByte(line, '\x1b') >= 0 {
		line = []byte(colourCode.ReplaceAllString(string(line), ""))
	}

	tooLong := len(line) > MaxObject || (len(line) > maxResult && Fields(string(line)) == nil)
	if tooLong {
		line = line[:maxResult]
	}

	return strings.Map(func(r rune) rune {
		isControl := r < ' ' || r == 0x7f
		if isControl && r != '\t' {
			return -1
		}
		return r
	}, strings.ToValidUTF8(string(line), ""))
}
