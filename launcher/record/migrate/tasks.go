package migrate

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Up to beb37ffa2, the state of a sweep's tasks was the user's table, followed by the newer rows in a log.
const (
	tableName    = "tasks.csv"
	tableLogName = ".tasks.log"
)

// outcomeColumns follow the columns of the values. In the table, the columns for the keys of JSON results precede the
// last two.
var outcomeColumns = []string{"state", "exit", "seconds", "site", "host", "result", "cpu_seconds", "peak_memory", "outdated", "zorilla_run"}

// TaskFiles returns the names of the files in an output directory that are obsolete once the results of [Tasks] and
// [ResultFiles] are stored.
func TaskFiles() []string { return []string{tableLogName, resultFilesName, "tasks.new.csv"} }

// HasTasks reports whether an output directory has the file that [Tasks] reads. The caller must have found no state in
// the present format.
func HasTasks(out string) bool {
	_, err := os.Lstat(filepath.Join(out, tableName))
	return err == nil
}

// Tasks returns runs/tasks.jsonl for the sweep in an output directory. Numbers has the sweep's task numbers by index.
// If it is nil, the order of the table applies. A task that the user has removed from the table is waiting, as it
// was for the earlier releases. The error matches [fs.ErrNotExist] if there is no table.
func Tasks(out string, numbers []int) ([]byte, error) {
	t, err := readTable(out)
	if err != nil {
		return nil, err
	}

	all := slices.Clone(numbers)
	isListed := make(map[int]bool, len(numbers))
	for _, number := range numbers {
		isListed[number] = true
	}
	for _, number := range t.numbers {
		if !isListed[number] {
			all = append(all, number)
		}
	}
	if numbers == nil {
		if err := t.checkOrder(out); err != nil {
			return nil, t.refuse(err)
		}
	}

	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	err = enc.Encode(struct {
		V     int   `json:"v"`
		Tasks []int `json:"tasks"`
	}{1, all})
	for _, number := range t.numbers {
		err = cmp.Or(err, enc.Encode(t.rows[number]))
	}

	export := struct {
		Tables []string `json:"tables"`
		Closed bool     `json:"closed"`
	}{[]string{}, !t.hasLog}
	isInOrder := slices.Equal(t.numbers, all[:len(t.numbers)])
	if !t.isEdited && isInOrder {
		export.Tables = []string{t.digest}
	}
	err = cmp.Or(err, enc.Encode(export))
	return b.Bytes(), err
}

// TaskValues holds the tasks of a sweep as its table lists them.
type TaskValues struct {
	Numbers []int
	Names   []string   // of the columns with values; "value" for --each, and "array" for --array with --grid
	Values  [][]string // for each of Names, the values in the order of Numbers
}

// ReadTaskValues returns the task numbers and the value columns from the table of an earlier release. Its error matches
// [fs.ErrNotExist] if the output directory has no table.
func ReadTaskValues(out string) (TaskValues, error) {
	t, err := readTable(out)
	if err != nil {
		return TaskValues{}, err
	}
	first := slices.Index(t.header, "task") + 1
	end := slices.Index(t.header, "state")
	isOutcome := func(name string) bool { return slices.Contains(outcomeColumns, name) }
	if end < first || slices.ContainsFunc(t.header[first:end], isOutcome) {
		return TaskValues{}, t.refuse(errors.New("its columns were reordered"))
	}

	v := TaskValues{Numbers: t.numbers, Names: t.header[first:end], Values: make([][]string, end-first)}
	for _, number := range t.numbers {
		values := t.rows[number].values
		if len(values) != len(v.Names) {
			return TaskValues{}, t.refuse(errors.New("columns were added or removed"))
		}
		for i, value := range values {
			v.Values[i] = append(v.Values[i], value)
		}
	}
	return v, nil
}

// A taskRow is a line of version 1 of runs/tasks.jsonl.
type taskRow struct {
	Task     int     `json:"task"`
	State    string  `json:"state"`
	Exit     int     `json:"exit,omitempty"`
	Seconds  float64 `json:"seconds,omitempty"`
	Site     string  `json:"site,omitempty"`
	Host     string  `json:"host,omitempty"`
	Result   string  `json:"result,omitempty"`
	CPU      float64 `json:"cpu_s,omitempty"`
	Memory   int64   `json:"memory,omitempty"`
	Outdated string  `json:"outdated,omitempty"`
	Run      string  `json:"run,omitempty"`

	values []string
}

// A table holds the rows of tasks.csv and of its log.
type table struct {
	path     string
	header   []string
	numbers  []int // in the order of the file
	rows     map[int]*taskRow
	digest   string // of tasks.csv
	hasLog   bool   // a launcher is writing the table, or was killed
	isEdited bool   // tasks.csv is not in the form that Zorilla wrote
}

// refuse returns the error for a table that cannot be converted.
func (t *table) refuse(err error) error {
	return hint.Errorf(fmt.Errorf("%s is the only record of this sweep, which an earlier version of zorilla ran, and cannot be read: %w", t.path, err),
		"restore the table as zorilla wrote it, or start the sweep again with zorilla run")
}

func readTable(out string) (*table, error) {
	t := &table{path: filepath.Join(out, tableName), rows: make(map[int]*taskRow)}

	// A launcher empties the log after it has replaced the table, so this order misses no row.
	log, err := readOld(out, tableLogName)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	t.hasLog = err == nil
	text, err := readOld(out, tableName)
	if err != nil {
		return nil, err
	}

	digest := blake3.Sum256(text)
	t.digest = hex.EncodeToString(digest[:])
	if err := t.parse(text); err != nil {
		return nil, t.refuse(err)
	}
	if err := t.parseLog(log); err != nil {
		return nil, t.refuse(fmt.Errorf("%s: %w", tableLogName, err))
	}
	if len(t.numbers) == 0 {
		return nil, t.refuse(errors.New("it has no rows"))
	}
	return t, nil
}

// maxOldFile limits the bytes in a file that [readOld] reads.
const maxOldFile = 1<<31 - 1

// readOld returns the content of a regular file in an output directory. It follows no link out of the directory.
func readOld(out, name string) ([]byte, error) {
	root, err := os.OpenRoot(out)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := disk.FS{Dir: root}.OpenRegular(name)
	if err != nil {
		return nil, fmt.Errorf("in %s: %w", out, err)
	}
	defer f.Close()

	if info, err := f.Stat(); err == nil && info.Size() > maxOldFile {
		return nil, fmt.Errorf("%s is too large", f.Name())
	}
	return io.ReadAll(f)
}

// parse reads tasks.csv. A spreadsheet program may have changed its encoding, its delimiter and its columns.
func (t *table) parse(raw []byte) error {
	text := textfile.Decode(raw)
	var r *csv.Reader
	for _, delimiter := range ",;\t" {
		r = csv.NewReader(bytes.NewReader(text))
		r.Comma = delimiter
		header, _ := r.Read()
		if slices.Contains(header, "task") && slices.Contains(header, "state") {
			t.header = unescapeCells(header)
			break
		}
	}
	if t.header == nil {
		return errors.New(`it lacks the column "task" or "state"`)
	}

	keys, hasOwnHeader := keyColumns(t.header)
	isConverted := r.Comma != ',' || !bytes.HasPrefix(raw, []byte("task,")) || bytes.HasSuffix(raw, []byte("\r\n"))
	t.isEdited = isConverted || !hasOwnHeader

	at := layoutOf(t.header)
	for {
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(cells, func(cell string) bool { return cell != "" }) {
			t.isEdited = true
			continue
		}

		row, err := t.add(at, unescapeCells(cells), r.Comma != ',')
		if err != nil {
			return err
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return strings.Contains(row.Result, key+`"`) })
	}
	t.isEdited = t.isEdited || len(keys) > 0 // no result has these keys, so the columns are the user's
	return nil
}

// keyColumns returns the keys of JSON results that have columns. It reports whether the other columns are in place.
func keyColumns(header []string) (keys []string, ok bool) {
	const before, after = 8, 2 // the numbers of outcomeColumns around the keys
	rest := header[slices.Index(header, "state"):]
	if len(rest) < before+after {
		return nil, false
	}
	for _, name := range rest[before : len(rest)-after] {
		keys = append(keys, name[strings.LastIndexByte(name, '.')+1:]) // without "result.", or the keys of outer objects
	}
	return keys, slices.Equal(slices.Concat(rest[:before], rest[len(rest)-after:]), outcomeColumns)
}

// parseLog reads the log, whose lines have no header and no columns for keys. Its end may be incomplete.
func (t *table) parseLog(text []byte) error {
	r := csv.NewReader(bytes.NewReader(text[:bytes.LastIndexByte(text, '\n')+1]))
	for {
		cells, err := r.Read()
		if errors.Is(err, csv.ErrQuote) {
			if _, next := r.Read(); errors.Is(next, io.EOF) { // a write was interrupted after a line break in a cell
				return nil
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		values := len(cells) - 1 - len(outcomeColumns)
		if values < 0 {
			return csv.ErrFieldCount
		}
		at := layoutOf(slices.Concat([]string{"task"}, make([]string, values), outcomeColumns))
		if _, err := t.add(at, unescapeCells(cells), false); err != nil {
			return err
		}
	}
}

// A layout has the position of each column, by name.
type layout map[string]int

func layoutOf(header []string) layout {
	at := make(layout)
	for i, name := range slices.Backward(header) {
		at[name] = i
	}
	return at
}

// add stores a row, which replaces an earlier one of its task.
func (t *table) add(at layout, cells []string, hasDecimalComma bool) (*taskRow, error) {
	cell := func(name string) string {
		if i, ok := at[name]; ok {
			return cells[i]
		}
		return ""
	}
	task, err := strconv.Atoi(cell("task"))
	if err != nil || task < 0 {
		return nil, fmt.Errorf("invalid task number %.40q", cell("task"))
	}

	var invalid string // the name of a column
	number := func(name string) float64 {
		text := cmp.Or(cell(name), "0")
		if hasDecimalComma {
			text = strings.Replace(text, ",", ".", 1)
		}
		n, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
			invalid = name
		}
		return n
	}

	row := &taskRow{Task: task, State: cell("state"), values: cells[at["task"]+1 : max(at["task"]+1, at["state"])]}
	switch row.State {
	case "running":
		row.State = "waiting"
	case "waiting", "skipped": // the task has no outcome
	case "done", "failed", "stopped":
		row.Exit = int(number("exit"))
		row.Seconds = number("seconds")
		row.Site = cell("site")
		row.Host = cell("host")
		row.Result = cell("result")
		row.CPU = number("cpu_seconds")
		row.Memory = int64(number("peak_memory"))
		row.Outdated = cell("outdated")
		row.Run = cell("zorilla_run")
	default:
		invalid = "state"
	}

	if row.Run != "" && wire.SessionID(row.Run).Validate() != nil {
		invalid = "zorilla_run"
	}
	if row.Outdated == "NA" { // R writes this for an empty cell, so a result "NA" may be one too
		invalid = "outdated"
	}
	if invalid != "" {
		return nil, fmt.Errorf("task %d has %.40q in the column %s", task, cell(invalid), invalid)
	}

	if t.rows[task] == nil {
		t.numbers = append(t.numbers, task)
	}
	t.rows[task] = row
	return row, nil
}

// checkOrder returns an error if the packed output of the tasks shows that rows were sorted or removed. That file
// identifies a task by its index.
func (t *table) checkOrder(out string) error {
	packed, err := readOld(out, sweep.PackName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	errOrder := errors.New("its rows do not match the output of the tasks")
	differs := make([]bool, len(t.numbers)) // by index; only the newest record counts
	for o, err := range sweep.Outputs(bytes.NewReader(packed)) {
		if err != nil { // the last record may be incomplete
			break
		}
		if uint64(o.Index) >= uint64(len(t.numbers)) {
			return errOrder
		}

		row := t.rows[t.numbers[o.Index]]
		text := bytes.TrimRight(o.Stdout, "\r\n \t")
		line := text[bytes.LastIndexByte(text, '\n')+1:]
		fits := len(line) > 0 && len(line) <= maxResult
		isStoredAsIs := fits && utf8.Valid(line) && !bytes.ContainsFunc(line, unicode.IsControl)
		differs[o.Index] = isStoredAsIs && row.State == "done" && row.Result != string(line)
	}
	if slices.Contains(differs, true) {
		return errOrder
	}
	return nil
}

// maxResult is the length in bytes above which the table had only the start of a line.
const maxResult = 1000

// unescapeCells removes the apostrophes that beb37ffa2 put before cells that look like formulas.
func unescapeCells(cells []string) []string {
	for i, cell := range cells {
		if rest, hasMark := strings.CutPrefix(cell, "'"); hasMark && isFormula(strings.TrimLeft(rest, "'")) {
			cells[i] = rest
		}
	}
	return cells
}

func isFormula(text string) bool {
	for i, r := range text {
		switch r {
		case '=', '@', '\t', '\r':
			return true
		case '+', '-':
			number := strings.TrimRight(text[i:], " ")
			_, err := strconv.ParseFloat(number, 64)
			return errors.Is(err, strconv.ErrSyntax) && !strings.EqualFold(number[1:], "nan")
		}
		if !unicode.IsSpace(r) {
			break
		}
	}
	return false
}
