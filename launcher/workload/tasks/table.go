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

// TableName is the file of an output directory that says what became of the tasks.
const TableName = "tasks.csv"

// columns are those of every table. The parameters come after the first.
var columns = []string{"task", "state", "exit", "seconds", "site", "host", "result"}

// eachColumn is the column of what {} stood for.
const eachColumn = "value"

// maxResult is how many bytes of a task's last line are in the table.
const maxResult = 1000

// A State is what became of a task.
type State string

// The states of tasks.
const (
	Waiting State = "waiting" // it has not ended, or its results are not here
	Done    State = "done"    // with exit status 0
	Failed  State = "failed"
)

// A Row tells what became of one task.
type Row struct {
	State   State
	Exit    int     // as a shell has it: 128+n for a signal
	Seconds float64 // from the start of its program to the end
	Site    string
	Host    string
	Result  string // the last line that it printed
}

// Table is tasks.csv: a row for each task of a sweep. Its lines can be read by any program
// that knows CSV; a line has every value of its task, so that one line alone can be put in
// place of an older one.
type Table struct {
	sweep *Sweep
	rows  []Row // by index
	count map[State]int
}

// NewTable returns the table of a sweep in which no task has run.
func NewTable(s *Sweep) *Table {
	return &Table{sweep: s, rows: make([]Row, s.Count()), count: map[State]int{}}
}

// Row returns what became of the task with an index.
func (t *Table) Row(index int) Row {
	r := t.rows[index]
	if r.State == "" {
		r.State = Waiting
	}
	return r
}

// Set puts another row in place of a task's.
func (t *Table) Set(index int, r Row) {
	t.count[t.rows[index].State]--
	t.count[r.State]++
	t.rows[index] = r
}

// Count returns how many tasks have a state.
func (t *Table) Count(s State) int {
	if s == Waiting {
		return len(t.rows) - t.count[Done] - t.count[Failed]
	}
	return t.count[s]
}

// head has the names of the columns.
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

// appendHead appends the first line.
func (t *Table) appendHead(b []byte) []byte { return appendLine(b, t.head()) }

// AppendRow appends the line of the task with an index.
func (t *Table) AppendRow(b []byte, index int) []byte {
	r := t.Row(index)
	exit, took := "", ""
	if r.State != Waiting {
		exit, took = strconv.Itoa(r.Exit), strconv.FormatFloat(r.Seconds, 'f', 3, 64)
	}
	fields := append([]string{strconv.Itoa(t.sweep.Number(index))}, t.sweep.Values(index)...)
	return appendLine(b, append(fields, string(r.State), exit, took, r.Site, r.Host, r.Result))
}

// appendLine appends one line of CSV, quoted as RFC 4180 has it.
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

// Read takes the rows of a table, or lines of one without its head: a later row of a task
// replaces an earlier one. A last line without an end is of a write that was cut off, and
// does not count.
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
				return fmt.Errorf("%s has other columns than this sweep: %s", TableName, strings.Join(f, ","))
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
			return fmt.Errorf("%s: there is no task %q", TableName, f[0])
		}
		row := Row{State: State(f[state]), Site: f[state+3], Host: f[state+4], Result: f[state+5]}
		switch row.State {
		case Waiting:
			row = Row{}
		case Done, Failed:
			exit, err1 := strconv.Atoi(f[state+1])
			took, err2 := strconv.ParseFloat(f[state+2], 64)
			if err := errors.Join(err1, err2); err != nil {
				return fmt.Errorf("%s: task %d: %w", TableName, number, err)
			}
			row.Exit, row.Seconds = exit, took
		default:
			return fmt.Errorf("%s: task %d: unknown state %q", TableName, number, row.State)
		}
		t.Set(index, row)
	}
}

// LastLine returns the last line of a text that says something, as the table has it; text
// may be the end of a longer one.
func LastLine(text []byte) string {
	text = bytes.TrimRight(text, "\r\n \t")
	line := text[bytes.LastIndexByte(text, '\n')+1:]
	line = line[bytes.LastIndexByte(line, '\r')+1:] // a progress bar writes over itself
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
