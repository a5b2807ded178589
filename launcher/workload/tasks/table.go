package tasks

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// TableName is the name of the file in an output directory that lists the outcome of each task.
const TableName = "tasks.csv"

// columns lists the columns that every tasks.csv has. A column for each sweep parameter is inserted after
// the first.
var columns = []string{"task", "state", "exit", "seconds", "site", "host", "result"}

// eachColumn is the name of the column for the value of --each.
const eachColumn = "value"

// maxResult is the maximum number of bytes of a task's last output line in the table.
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
	Result  string // the last line that the task printed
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

// head returns the column names.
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

// appendHead appends the header line.
func (t *Table) appendHead(b []byte) []byte { return appendLine(b, t.head()) }

// AppendRow appends the CSV line of the task with the given index to b.
func (t *Table) AppendRow(b []byte, index int) []byte {
	r := t.Row(index)
	exit, seconds := "", ""
	if r.State != Waiting {
		exit, seconds = strconv.Itoa(r.Exit), strconv.FormatFloat(r.Seconds, 'f', 3, 64)
	}
	fields := append([]string{strconv.Itoa(t.sweep.Number(index))}, t.sweep.Values(index)...)
	return appendLine(b, append(fields, string(r.State), exit, seconds, r.Site, r.Host, r.Result))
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
	b := t.appendHead(nil)
	for i := range t.rows {
		b = t.AppendRow(b, i)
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
// earlier one. A last line without a newline comes from an interrupted write and is ignored.
func (t *Table) Read(data []byte) error {
	data = data[:bytes.LastIndexByte(data, '\n')+1]
	r := csv.NewReader(bytes.NewReader(data))
	r.FieldsPerRecord = len(t.head())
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
		if f[0] == columns[0] {
			if !slices.Equal(f, t.head()) {
				return fmt.Errorf("the columns of %s do not match this sweep: %s", TableName, strings.Join(f, ","))
			}
			continue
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
			exit, err1 := strconv.Atoi(f[state+1])
			seconds, err2 := strconv.ParseFloat(f[state+2], 64)
			if err := errors.Join(err1, err2); err != nil {
				return fmt.Errorf("%s: task %d: %w", TableName, number, err)
			}
			row.Exit, row.Seconds = exit, seconds
		default:
			return fmt.Errorf("%s: task %d: unknown state %q", TableName, number, row.State)
		}
		t.Set(index, row)
	}
}

// LastLine returns the last non-blank line of text in the form stored in the table: truncated to 1000
// bytes, as valid UTF-8, and without control characters other than tab. Text may be the tail of a longer
// output.
func LastLine(text []byte) string {
	text = bytes.TrimRight(text, "\r\n \t")
	line := text[bytes.LastIndexByte(text, '\n')+1:]
	line = line[bytes.LastIndexByte(line, '\r')+1:] // a progress bar overwrites its own line
	if len(line) > maxResult {
		line = line[:maxResult]
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' && r != '\t' || r == 0x7f {
			return -1
		}
		return r
	}, strings.ToValidUTF8(string(line), ""))
}

// A Field is a key of the JSON object that a task printed as its last line.
type Field struct {
	Key   string
	Value string // a string without its quotes, or the JSON text of any other value
}

// Fields returns the keys and values of a task's last line, in their order, or nil if the line is not a
// JSON object.
func Fields(result string) []Field { return nil }
