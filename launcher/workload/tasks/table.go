package tasks

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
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

// A Table holds the contents of tasks.csv, with one row for each task of a sweep. The file is standard
// CSV. Each line has all values of its task, so a single line can replace an older one. A cell that a spreadsheet
// would evaluate starts with an extra apostrophe.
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
	wasRead    []bool   // by index; see [Table.WasRead]
	header     []string // the last one that [Table.Read] has found
	unknown    int      // see [Table.Unknown]
	hasObjects bool     // some result may be a JSON object
	scanned    keyScan  // the keys of the first rows, which [Table.Keys] need not parse again

	running map[int]Place // by index; see [Table.ShowRunning]
}

// A keyScan holds the keys of the JSON results in the first rows of a table.
type keyScan struct {
	rows    int
	keys    []string
	omitted bool
}

// NewTable returns the table of a sweep in which no task has run.
func NewTable(s *Sweep) *Table {
	return &Table{sweep: s, origins: originsOf(s.Params), rows: newRows(s.Count()), wasRead: make([]bool, s.Count())}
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
	t.hasObjects = t.hasObjects || strings.Contains(r.Result, "{")
	if index < t.scanned.rows {
		t.scanned = keyScan{}
	}
}

// A Place is the location of a running task.
type Place struct{ Site, Host string }

// ShowRunning makes [Table.Write] show the tasks with the given indices as running, until the next call or until their
// rows are set. It affects no other method, and no task that is done. It takes ownership of the map, and reports whether
// the output of Write has changed.
func (t *Table) ShowRunning(running map[int]Place) (changed bool) {
	maps.DeleteFunc(running, func(index int, _ Place) bool { return t.State(index) == Done })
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
	}
	return t.Unfinished() - t.failed - t.stopped
}

// Unfinished returns the number of tasks that are neither done nor skipped.
func (t *Table) Unfinished() int { return t.sweep.Count() - t.done - t.skipped }

// Unknown returns the number of outcomes that [Table.Read] has ignored, because the sweep lacks their tasks. A later
// run has added those.
func (t *Table) Unknown() int { return t.unknown }

// WasRead reports whether [Table.Read] has found a row for the task with the given index.
func (t *Table) WasRead(index int) bool { return t.wasRead[index] }

// head returns the names of the columns that precede those for keys.
// A column of --table gets the prefix "table." if another column has its name.
func (t *Table) head() []string {
	head := []string{columns[0]}
	for _, p := range t.sweep.Params {
		isTaken := func(name string) bool {
			isOtherParam := name != p.Name && t.sweep.placeholder(name) != noPlaceholder
			return slices.Contains(columns, name) || (name == eachColumn && t.sweep.Each() >= 0) || isOtherParam
		}

		name := cmp.Or(p.Name, eachColumn)
		for p.Column && isTaken(name) {
			name = "table." + name
		}
		head = append(head, name)
	}
	return append(head, columns[1:len(columns)-2]...)
}

// Keys returns the keys of the JSON objects that the tasks printed, which have their own columns. The keys
// are ordered by the first task that has them, so the order does not depend on when the tasks ended. Keys
// also reports whether it omitted any, because of [MaxKeys] or [MaxKeyLength].
func (t *Table) Keys() (keys []string, omitted bool) {
	if !t.hasObjects {
		return nil, false
	}

	keys = t.scanned.keys
	omitted = t.scanned.omitted
	seen := make(map[string]bool)
	for _, key := range keys {
		seen[key] = true
	}

	for i := t.scanned.rows; i < t.sweep.Count(); i++ {
		for _, f := range Fields(t.Row(i).Result) {
			switch {
			case seen[f.Key]: // the key has its column
			case len(keys) == MaxKeys || len(f.Key) > MaxKeyLength:
				omitted = true
			default:
				seen[f.Key] = true
				keys = append(keys, f.Key)
			}
		}
		if i == t.scanned.rows && t.State(i) != Waiting && t.rows.spill.readErr == nil {
			t.scanned = keyScan{i + 1, keys, omitted}
		}
	}
	return slices.Clone(keys), omitted
}

// UsersColumns returns the columns that [Table.Read] has found, and that [Table.Write] would drop.
func (t *Table) UsersColumns() []string {
	keys, _ := t.Keys()
	own := t.fullHead(keys)
	return slices.DeleteFunc(slices.Clone(t.header), func(name string) bool { return slices.Contains(own, name) })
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

// AppendRow appends the CSV line of the task with the given index to b. The line lacks the columns for keys,
// whose values are all in the column "result".
func (t *Table) AppendRow(b []byte, index int) []byte {
	return append(t.appendRow(b, index, t.Row(index), nil), '\n')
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
	return strings.HasPrefix(cell, " ") || strings.HasSuffix(cell, " ")
}

// Write writes the whole table.
func (t *Table) Write(w io.Writer) error {
	t.rows.spill.readErr = nil
	keys, _ := t.Keys()
	b := t.appendHead(nil, keys)

	position := make(map[string]int, len(keys))
	for i, key := range keys {
		position[key] = i
	}
	values := make([]string, len(keys))

	for i := range t.sweep.Count() {
		row := t.Row(i)
		if at, ok := t.running[i]; ok {
			row = Row{State: running, Site: at.Site, Host: at.Host}
		}
		clear(values)
		for _, f := range Fields(row.Result) {
			if at, ok := position[f.Key]; ok {
				values[at] = f.Value
			}
		}
		b = append(t.appendRow(b, i, row, values), '\n')
		if len(b) > 64<<10 {
			if _, err := w.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}

	_, err := w.Write(b)
	return errors.Join(err, t.rows.spill.readErr)
}

// Read parses the rows of a table, with or without the header line. With one, the columns may have any order, and
// unknown ones are ignored. A later row of a task replaces an earlier one. A last line without a newline comes from an
// interrupted write and is ignored. The columns for keys are ignored too, because they repeat the column "result".
func (t *Table) Read(in io.Reader) error {
	text := bufio.NewReader(&completeLines{r: in})
	if start, _ := text.Peek(len(byteOrderMark)); string(start) == byteOrderMark { // from a spreadsheet program
		text.Discard(len(byteOrderMark)) //nolint:errcheck // the bytes are buffered
	}

	r := csv.NewReader(text)
	r.FieldsPerRecord = -1
	r.ReuseRecord = true
	indexOf := t.sweep.Indexer()

	// A line is matched to a layout by its length. Those of [Table.AppendRow] have no header, and older ones lack columns.
	layouts := make(map[int]layout)
	for _, last := range [][]string{nil, {runColumn}, {outdatedColumn, runColumn}} {
		header := append(t.head(), last...)
		layouts[len(header)] = layoutOf(header)
	}

	for isFirst := true; ; isFirst = false {
		f, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if errors.Is(err, csv.ErrQuote) && t.sweep.Columns() != nil {
			if _, next := r.Read(); errors.Is(next, io.EOF) { // a write was interrupted after a line break in a cell
				return nil
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", TableName, err)
		}

		unescapeAll(f)
		if _, err := strconv.Atoi(f[0]); isFirst && err != nil {
			if !t.matches(f) {
				return fmt.Errorf("the columns of %s do not match this sweep: %s", TableName, strings.Join(f, ","))
			}
			t.header = slices.Clone(f)
			layouts[len(f)] = layoutOf(f)
			continue
		}

		at, ok := layouts[len(f)]
		if !ok {
			return fmt.Errorf("%s: task %q: %w", TableName, f[0], csv.ErrFieldCount)
		}
		if err := t.readRow(at.cells(f), indexOf); err != nil {
			return fmt.Errorf("%s: %w", TableName, err)
		}
	}
}

const byteOrderMark = "\ufeff"

// matches reports whether a header line has the columns that identify the sweep's tasks and their states. Those of a
// sheet are optional.
func (t *Table) matches(header []string) bool {
	for i, name := range t.head()[:len(t.sweep.Params)+2] {
		isOfSheet := i > 0 && i <= len(t.sweep.Params) && t.sweep.Params[i-1].Column
		if !isOfSheet && !slices.Contains(header, name) {
			return false
		}
	}
	return true
}

// readRow sets the row that a line of the table describes.
func (t *Table) readRow(c cells, indexOf func(number int) int) error {
	number, err := strconv.Atoi(c.task)
	if err != nil {
		return fmt.Errorf("invalid task number %q", c.task)
	}
	index := indexOf(number)
	if index < 0 {
		if State(c.state).Ended() {
			t.unknown++
		}
		return nil
	}

	row, err := c.parse()
	if err != nil {
		return fmt.Errorf("task %d: %w", number, err)
	}
	t.Set(index, row)
	t.wasRead[index] = true
	return nil
}

// completeLines is a reader that omits the bytes after the last newline of r.
type completeLines struct {
	r        io.Reader
	buf      bytes.Buffer
	complete int // bytes at the start of buf that end with a newline
}

func (c *completeLines) Read(p []byte) (int, error) {
	for c.complete == 0 {
		n, err := io.CopyN(&c.buf, c.r, 64<<10)
		if n == 0 || (err != nil && !errors.Is(err, io.EOF)) {
			return 0, err
		}
		c.complete = bytes.LastIndexByte(c.buf.Bytes(), '\n') + 1
	}

	n := copy(p, c.buf.Next(min(len(p), c.complete)))
	c.complete -= n
	return n, nil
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
