package tasks

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// TableName is the name of the file in an output directory that lists the outcome of each task.
const TableName = "tasks.csv"

// columns lists the columns that every tasks.csv has. A column for each sweep parameter is inserted after
// the first. The columns for the keys of JSON results follow the last.
var columns = []string{"task", "state", "exit", "seconds", "site", "host", "result", "cpu_seconds", "peak_memory"}

// usageColumns is the number of columns at the end of [columns] that earlier versions did not write.
const usageColumns = 2

// eachColumn is the name of the column for the value of --each.
const eachColumn = "value"

// maxResult is the maximum number of bytes of a task's last output line in the table, unless the line is a
// JSON object.
const maxResult = 1000

// A State is the outcome of a task.
type State string

// The states of tasks.
const (
	Waiting State = "waiting" // the task has not ended, or its results have not arrived
	Done    State = "done"    // the task exited with status 0
	Failed  State = "failed"
)

// A Row is the outcome of one task.
type Row struct {
	State   State
	Exit    int     // exit status as a shell reports it: 128+n for signal n
	Seconds float64 // run time of the task's program
	Site    string
	Host    string
	Result  string  // the last line that the task printed
	CPU     float64 // CPU time of the task's processes in seconds; 0 if unknown
	Memory  int64   // peak memory use of the task's processes in bytes; 0 if unknown
}

// A Table holds the contents of tasks.csv, with one row for each task of a sweep. The file is standard
// CSV. Each line has all values of its task, so a single line can replace an older one.
type Table struct {
	sweep *Sweep
	rows  []Row // one row for each task, by task index
	count map[State]int
}

// NewTable returns the table of a sweep in which no task has run.
func NewTable(s *Sweep) *Table {
	return &Table{sweep: s, rows: make([]Row, s.Count()), count: map[State]int{}}
}

// Row returns the outcome of the task with the given index.
func (t *Table) Row(index int) Row {
	r := t.rows[index]
	if r.State == "" {
		r.State = Waiting
	}
	return r
}

// Set replaces the row of the task with the given index.
func (t *Table) Set(index int, r Row) {
	t.count[t.rows[index].State]--
	t.count[r.State]++
	t.rows[index] = r
}

// Count returns the number of tasks in state s.
func (t *Table) Count(s State) int {
	if s == Waiting {
		return len(t.rows) - t.count[Done] - t.count[Failed]
	}
	return t.count[s]
}

// head returns the column names, without those for keys.
func (t *Table) head() []string {
	head := []string{columns[0]}
	for _, p := range t.sweep.Params {
		if p.Name == "" {
			head = append(head, eachColumn)
		} else {
			head = append(head, p.Name)
		}
	}
	return append(head, columns[1:]...)
}

// Keys returns the keys of the JSON objects that the tasks printed, which have their own columns. The keys
// are ordered by the first task that has them, so the order does not depend on when the tasks ended. Keys
// also reports whether it omitted any, because of [MaxKeys] or [MaxKeyLength].
func (t *Table) Keys() (keys []string, omitted bool) {
	seen := make(map[string]bool)
	for i := range t.rows {
		for _, f := range Fields(t.rows[i].Result) {
			switch {
			case seen[f.Key]:
			case len(keys) == MaxKeys || len(f.Key) > MaxKeyLength:
				omitted = true
			default:
				seen[f.Key] = true
				keys = append(keys, f.Key)
			}
		}
	}
	return keys, omitted
}

// appendHead appends the header line. A key that is empty or names another column gets the prefix "result.".
func (t *Table) appendHead(b []byte, keys []string) []byte {
	head := t.head()
	for _, key := range keys {
		name := key
		for name == "" || slices.Contains(head, name) || name != key && slices.Contains(keys, name) {
			name = "result." + name
		}
		head = append(head, name)
	}
	return appendLine(b, head)
}

// AppendRow appends the CSV line of the task with the given index to b. The line lacks the columns for keys,
// whose values are all in the column "result".
func (t *Table) AppendRow(b []byte, index int) []byte { return appendLine(b, t.cells(nil, index)) }

// cells appends a task's values for the columns that [Table.head] returns.
func (t *Table) cells(list []string, index int) []string {
	r := t.Row(index)
	var exit, seconds, cpu, memory string
	if r.State != Waiting {
		exit, seconds = strconv.Itoa(r.Exit), strconv.FormatFloat(r.Seconds, 'f', 3, 64)
	}
	if r.CPU > 0 {
		cpu = strconv.FormatFloat(r.CPU, 'f', -1, 64)
	}
	if r.Memory > 0 {
		memory = strconv.FormatInt(r.Memory, 10)
	}
	list = append(list, strconv.Itoa(t.sweep.Number(index)))
	list = append(list, t.sweep.Values(index)...)
	return append(list, string(r.State), exit, seconds, r.Site, r.Host, r.Result, cpu, memory)
}

// appendLine appends one line of CSV, quoted according to RFC 4180.
func appendLine(b []byte, fields []string) []byte {
	for i, f := range fields {
		if i > 0 {
			b = append(b, ',')
		}
		if f == "" || !strings.ContainsAny(f, "\",\r\n") && f[0] != ' ' && f[len(f)-1] != ' ' {
			b = append(b, f...)
			continue
		}
		b = append(b, '"')
		b = append(b, strings.ReplaceAll(f, `"`, `""`)...)
		b = append(b, '"')
	}
	return append(b, '\n')
}

// Write writes the whole table.
func (t *Table) Write(w io.Writer) error {
	keys, _ := t.Keys()
	b := t.appendHead(nil, keys)
	position := make(map[string]int, len(keys))
	for i, key := range keys {
		position[key] = i
	}
	var cells []string
	values := make([]string, len(keys))
	for i := range t.rows {
		clear(values)
		for _, f := range Fields(t.rows[i].Result) {
			if at, ok := position[f.Key]; ok {
				values[at] = f.Value
			}
		}
		cells = append(t.cells(cells[:0], i), values...)
		b = appendLine(b, cells)
		if len(b) > 64<<10 {
			if _, err := w.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}
	_, err := w.Write(b)
	return err
}

// Read parses the rows of a table, with or without the header line. A later row of a task replaces an
// earlier one. A last line without a newline comes from an interrupted write and is ignored. The columns
// for keys are ignored too, because they repeat the column "result".
func (t *Table) Read(data []byte) error {
	data = data[:bytes.LastIndexByte(data, '\n')+1]
	r := csv.NewReader(bytes.NewReader(data))
	head := t.head()
	r.FieldsPerRecord = -1
	r.ReuseRecord = true
	state := 1 + len(t.sweep.Params)
	indices := make(map[int]int)
	if t.sweep.Numbers != nil {
		for i, n := range t.sweep.Numbers {
			indices[n] = i
		}
	}
	for {
		f, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s: %w", TableName, err)
		}
		complete := len(f) >= len(head) || len(f) == len(head)-usageColumns
		if f[0] == columns[0] {
			n := min(len(f), len(head))
			if !complete || !slices.Equal(f[:n], head[:n]) {
				return fmt.Errorf("the columns of %s do not match this sweep: %s", TableName, strings.Join(f, ","))
			}
			continue
		}
		if !complete {
			return fmt.Errorf("%s: task %q: %w", TableName, f[0], csv.ErrFieldCount)
		}
		number, err := strconv.Atoi(f[0])
		index := number - 1
		if t.sweep.Numbers != nil {
			i, ok := indices[number]
			index = i
			if !ok {
				index = -1
			}
		}
		if err != nil || index < 0 || index >= len(t.rows) {
			return fmt.Errorf("%s: the sweep has no task %q", TableName, f[0])
		}
		row := Row{State: State(f[state]), Site: f[state+3], Host: f[state+4], Result: f[state+5]}
		switch row.State {
		case Waiting:
			row = Row{}
		case Done, Failed:
			if err := row.parseNumbers(f[state:]); err != nil {
				return fmt.Errorf("%s: task %d: %w", TableName, number, err)
			}
		default:
			return fmt.Errorf("%s: task %d: unknown state %q", TableName, number, row.State)
		}
		t.Set(index, row)
	}
}

// parseNumbers sets the numeric fields of r. The cells start at the column "state".
func (r *Row) parseNumbers(cells []string) error {
	var errs [4]error
	r.Exit, errs[0] = strconv.Atoi(cells[1])
	r.Seconds, errs[1] = strconv.ParseFloat(cells[2], 64)
	if usage := cells[6:]; len(usage) >= usageColumns {
		r.CPU, errs[2] = strconv.ParseFloat(cmp.Or(usage[0], "0"), 64)
		r.Memory, errs[3] = strconv.ParseInt(cmp.Or(usage[1], "0"), 10, 64)
	}
	return errors.Join(errs[:]...)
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
	if len(line) > MaxObject || len(line) > maxResult && Fields(string(line)) == nil {
		line = line[:maxResult]
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' && r != '\t' || r == 0x7f {
			return -1
		}
		return r
	}, strings.ToValidUTF8(string(line), ""))
}
