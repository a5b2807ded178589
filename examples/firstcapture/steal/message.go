package steal

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ID identifies a member by the sequence number of its join event. Zero means no member.
type ID int32

// Range is the tasks from First up to, but not including, End.
type Range struct{ First, End int }

// Result is the outcome of one task.
type Result struct {
	Task  int
	Value int64
	Took  time.Duration
	By    ID
}

// Kind is the type of a [Message].
type Kind int

// The kinds of messages.
const (
	Reply      Kind = iota // the reply to any request; contains the stolen tasks, if any
	StealAhead             // a steal by a thief whose cores are all still busy
	Steal
	ReportPart // a partial report; more results follow
	Report     // a report that also lists the tasks that the sender holds
)

// Message is a request or a reply. On a socket it is one line of decimal numbers:
//
//	KIND FROM RANGES (FIRST END)... (TASK VALUE NANOSECONDS BY)...
type Message struct {
	Kind    Kind
	From    ID
	Ranges  []Range
	Results []Result
}

func (m Message) String() string {
	b := fmt.Append(nil, m.Kind, m.From, len(m.Ranges))
	for _, r := range m.Ranges {
		b = fmt.Appendf(b, " %d %d", r.First, r.End)
	}
	for _, r := range m.Results {
		b = fmt.Appendf(b, " %d %d %d %d", r.Task, r.Value, r.Took, r.By)
	}
	return string(b)
}

var errMessage = errors.New("invalid message from another worker")

// parseMessage parses one line. It returns errMessage if the line is malformed or has a task number that
// is not below tasks.
func parseMessage(line string, tasks int) (m Message, err error) {
	var n []int64
	for word := range strings.FieldsSeq(line) {
		v, err := strconv.ParseInt(word, 10, 64)
		if err != nil {
			return m, errMessage
		}
		n = append(n, v)
	}
	if len(n) < 3 || n[2] < 0 || n[2] > int64(len(n)-3)/2 || (len(n)-3-2*int(n[2]))%4 != 0 {
		return m, errMessage
	}
	m.Kind = Kind(n[0])
	m.From = ID(n[1])
	for r := n[3 : 3+2*n[2]]; len(r) > 0; r = r[2:] {
		if r[0] < 0 || r[0] >= r[1] || r[1] > int64(tasks) {
			return m, errMessage
		}
		m.Ranges = append(m.Ranges, Range{int(r[0]), int(r[1])})
	}
	for r := n[3+2*n[2]:]; len(r) > 0; r = r[4:] {
		if r[0] < 0 || r[0] >= int64(tasks) {
			return m, errMessage
		}
		m.Results = append(m.Results, Result{int(r[0]), r[1], time.Duration(r[2]), ID(r[3])})
	}
	return m, nil
}
