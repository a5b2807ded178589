package tasks

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// The state of a sweep is a text with a JSON object on each line:
//
//	{"v":2,"tasks":[5,6,7]}
//	{"task":6,"state":"failed","exit":1,"seconds":0.25,"site":"lab","host":"pc1","run":"ab2cd3ef"}
//	{"task":6,"state":"done","seconds":0.5,"site":"lab","host":"pc1","result":"0.31","run":"gh4ij5kl"}
//	{"tables":["9f86d0..."],"closed":true}
//
// The first line has the task numbers by index. A later line of a task replaces an earlier one, and a task without a
// line is waiting. The other lines are those of an [Export].

// stateVersion is the field "v" of the first line. It equals stored.Tasks, whose package does I/O.
//
// Version 1 has no cancelled or dropped tasks and no extracted columns, and is otherwise the same.
const stateVersion = 2

// maxStateLine limits the bytes in a line of the state. The first line may have [maxTasks] numbers.
const maxStateLine = 16 << 20

type stateHead struct {
	V     int     `json:"v"`
	Tasks Numbers `json:"tasks"`
}

// An Export describes the tasks.csv that was written from the state.
type Export struct {
	// Tables has the digests that the file may have if nobody has edited it. There are several while it is replaced.
	Tables []string `json:"tables"`
	// Closed is set if the file was written after the last change of a row, and its launcher has ended.
	Closed bool `json:"closed,omitempty"`
}

// Append appends the line of e in the state to b.
func (e Export) Append(b []byte) []byte {
	e.Tables = append([]string{}, e.Tables...) // not null
	line, _ := json.Marshal(e)                 // cannot fail
	return append(append(b, line...), '\n')
}

// A StateInfo describes the text that [Table.ReadState] has read.
type StateInfo struct {
	Export Export
	Lines  int // number of lines after the first

	// Appendable reports whether the text has the present version, lists exactly the tasks of the table, and ends with a
	// complete line.
	Appendable bool
	// Unknown is the number of ignored outcomes of tasks that the table lacks. A later run has added those.
	Unknown int
}

// AppendState appends the line in the state for a row of the task with the given index to b.
func (t *Table) AppendState(b []byte, index int, r Row) []byte {
	b = strconv.AppendInt(append(b, `{"task":`...), int64(t.sweep.Number(index)), 10)
	return append(r.appendJSON(b), "}\n"...)
}

// WriteState writes the state of all tasks, with no superfluous line, followed by e.
func (t *Table) WriteState(w io.Writer, e Export) error {
	t.rows.spill.readErr = nil
	numbers := make(Numbers, t.sweep.Count())
	for i := range numbers {
		numbers[i] = t.sweep.Number(i)
	}
	b, err := json.Marshal(stateHead{stateVersion, numbers})
	if err != nil {
		return err
	}
	b = append(b, '\n')

	for i := range numbers {
		if t.State(i) != Waiting {
			b = t.AppendState(b, i, t.Row(i))
		}
		if len(b) > writeSize {
			if _, err := w.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}

	_, err = w.Write(e.Append(b))
	return errors.Join(err, t.rows.spill.readErr)
}

// ReadNumbers returns the task numbers, by index, from the first line of a sweep's state.
func ReadNumbers(r io.Reader) ([]int, error) { return newStateScanner(r).head() }

// ReadState sets the rows from a sweep's state. A last line without a newline comes from an interrupted write, and is
// ignored. Any other damage is an error.
func (t *Table) ReadState(r io.Reader) (StateInfo, error) {
	lines := newStateScanner(r)
	numbers, err := lines.head()
	if err != nil {
		return StateInfo{}, err
	}

	// A task is the same only if it has the same index, because other files identify it by that.
	common := 0
	for common < min(len(numbers), t.sweep.Count()) && numbers[common] == t.sweep.Number(common) {
		common++
	}
	indexOf := (&Sweep{Numbers: numbers}).Indexer()

	var info StateInfo
	unknown := make(map[int]bool)
	for lines.Scan() {
		info.Lines++
		line, err := parseStateLine(lines.Bytes())
		if err != nil {
			return StateInfo{}, damagedLine(info.Lines+1, err)
		}
		if line.Tables != nil {
			info.Export = line.Export
			continue
		}

		info.Export.Closed = false
		switch index := indexOf(line.Task); {
		case index < 0:
			return StateInfo{}, damagedLine(info.Lines+1, errors.New("it names no task of the sweep"))
		case index < common:
			t.Set(index, line.Row)
		case line.State.Ended():
			unknown[index] = true
		default:
			delete(unknown, index)
		}
	}
	if err := lines.Err(); err != nil {
		return StateInfo{}, fmt.Errorf("line %d: %w", info.Lines+2, err)
	}

	hasSameTasks := common == len(numbers) && common == t.sweep.Count()
	info.Appendable = hasSameTasks && lines.version == stateVersion && !lines.isTorn
	info.Unknown = len(unknown)
	return info, nil
}

func damagedLine(number int, err error) error {
	return hint.Errorf(fmt.Errorf("line %d is damaged: %w", number, err), "restore the file from a backup, or delete that line; a task without a line runs again")
}

// A stateScanner yields the complete lines of a state.
type stateScanner struct {
	*bufio.Scanner
	version int  // of the first line
	isTorn  bool // the text ends with an incomplete line
}

func newStateScanner(r io.Reader) *stateScanner {
	s := &stateScanner{Scanner: bufio.NewScanner(r)}
	s.Buffer(make([]byte, writeSize), maxStateLine)
	s.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		if end := bytes.IndexByte(data, '\n'); end >= 0 {
			return end + 1, data[:end], nil
		}
		s.isTorn = atEOF && len(data) > 0
		return 0, nil, nil
	})
	return s
}

// head reads the first line, and returns its task numbers.
func (s *stateScanner) head() ([]int, error) {
	if !s.Scan() && s.Err() != nil {
		return nil, s.Err()
	}

	var head stateHead
	err := json.Unmarshal(s.Bytes(), &head)
	if head.V > stateVersion {
		return nil, hint.Errorf(fmt.Errorf("a later version of zorilla wrote the file, in format %d", head.V), "upgrade zorilla")
	}
	isInvalid := func(number int) bool { return number < 0 || number > maxNumber }
	hasTasks := len(head.Tasks) > 0 && len(head.Tasks) <= maxTasks && !slices.ContainsFunc(head.Tasks, isInvalid)
	if err != nil || head.V < 1 || !hasTasks {
		return nil, hint.Errorf(errors.New("the first line is damaged"), "restore the file from a backup, or start the sweep again with zorilla run")
	}
	s.version = head.V
	return head.Tasks, nil
}

// A stateLine is a line of the state after the first. It has either a row or an export.
type stateLine struct {
	Task int `json:"task"`
	Row
	Export
}

// parseStateLine decodes a line. It uses package json, which is ten times slower, only for a line that is not as
// [Table.AppendState] writes it.
func parseStateLine(data []byte) (stateLine, error) {
	var line stateLine
	f := fieldCutter{rest: string(data)}
	line.Task = int(f.integer(`{"task":`))
	line.cutJSON(&f)

	isExact := f.rest == "}" && !f.failed && data[0] == '{'
	if !isExact || bytes.IndexByte(data, 0) >= 0 { // after a crash, a file can have blocks of zeros
		other := stateLine{Task: -1}
		if json.Unmarshal(data, &other) != nil {
			return line, errors.New("it is not valid JSON of the expected form")
		}
		line = other
	}

	switch {
	case line.Tables != nil:
		return line, nil
	case !slices.Contains(states[:], line.State):
		return line, fmt.Errorf("unknown state %.40q", line.State)
	case strings.ContainsFunc(line.Run, isNotAlphanumeric): // it becomes part of paths
		return line, fmt.Errorf("invalid run %.40q", line.Run)
	}
	return line, nil
}

func isNotAlphanumeric(r rune) bool {
	isLetter := r >= 'a' && r <= 'z'
	isDigit := r >= '0' && r <= '9'
	return !isLetter && !isDigit
}
