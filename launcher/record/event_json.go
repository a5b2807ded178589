package record

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/mailru/easyjson/jlexer"

	"github.com/zorilla-grid/zorilla/staging/stored"
)

// maxEvent is the maximum size in bytes of an event's JSON form that is read.
const maxEvent = 4 << 20

// eventHead holds the fields with which the JSON form of every event begins.
type eventHead struct {
	V    int       `json:"v"`
	Time time.Time `json:"time"`
	Run  string    `json:"run"`
	Type string    `json:"type"`
}

// outputJSON is the JSON form of [OutputWritten].
type outputJSON struct {
	Rank    *int    `json:"rank,omitempty"`    // number of the worker; omitted for a task
	Task    *int    `json:"task,omitempty"`    // number of the task; omitted for a worker
	Stream  Stream  `json:"stream"`            // the stream to which the program wrote
	Data    *string `json:"data,omitempty"`    // the output, if it is valid UTF-8
	Base64  []byte  `json:"base64,omitempty"`  // the output in base64, if it is not valid UTF-8
	Attempt int     `json:"attempt,omitempty"` // the worker's attempt; output of a lost attempt may arrive after the next one has started
}

// EncodeEvent returns the JSON form of an event as one line, including the newline. The fields {"v":1,
// "time":..., "run":..., "type":...} come first, followed by the event's own fields. Output is in "data"
// if it is valid UTF-8, and otherwise in "base64".
func EncodeEvent(e Event) ([]byte, error) {
	head, err := json.Marshal(eventHead{stored.Events, e.Time.UTC(), e.Run, e.Data.EventType()})
	if err != nil {
		return nil, fmt.Errorf("encode event: %w", err)
	}

	var data any = e.Data
	if o, ok := e.Data.(OutputWritten); ok {
		j := outputJSON{Rank: &o.Rank, Attempt: o.Attempt, Stream: o.Stream, Base64: o.Data}
		if utf8.Valid(o.Data) {
			text := string(o.Data)
			j.Data = &text
			j.Base64 = nil
		}
		if o.Task {
			j.Task = j.Rank
			j.Rank = nil
		}
		data = j
	}

	// Use an Encoder to turn off HTML escaping, because programs often print <, > and &.
	var body bytes.Buffer
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(data); err != nil {
		return nil, fmt.Errorf("encode event: %w", err)
	}

	line := head[:len(head)-1]
	if rest := body.Bytes(); len(rest) > len("{}\n") {
		line = append(append(line, ','), rest[1:]...)
	} else {
		line = append(line, "}\n"...)
	}
	return line, nil
}

// base64Field begins the field with the bytes of an output event. No other event has this field.
const base64Field = `,"base64":"`

// AppendEvent appends the JSON form of an event to buf. Unlike [EncodeEvent], it writes all output as
// "base64", which is several times faster to encode and to decode.
func AppendEvent(buf []byte, e Event) ([]byte, error) {
	output, _ := e.Data.(OutputWritten)
	data := output.Data
	if len(data) == 0 {
		line, err := EncodeEvent(e)
		return append(buf, line...), err
	}
	output.Data = nil
	e.Data = output
	line, err := EncodeEvent(e)
	before, after, _ := bytes.Cut(line, []byte(`,"data":"`))
	buf = append(buf, before...)
	buf = append(buf, base64Field...)
	buf = base64.StdEncoding.AppendEncode(buf, data)
	return append(buf, after...), err
}

// errUnknownEvent is returned by DecodeEvent for an unknown event type, such as one that a later version
// of Zorilla wrote.
var errUnknownEvent = errors.New("event of an unknown type")

// DecodeEvent is the inverse of [EncodeEvent]. The event shares no memory with line.
func DecodeEvent(line []byte) (Event, error) {
	lexer := jlexer.Lexer{Data: line}
	h, lexed := lexHead(&lexer)
	if !lexed {
		var err error
		if h, err = decodeHead(line); err != nil {
			return Event{}, fmt.Errorf("decode event: %w", err)
		}
	}
	if err := stored.Check(h.V, stored.Events); err != nil {
		return Event{}, fmt.Errorf("decode event: %w", err)
	}
	if h.V < 1 {
		return Event{}, fmt.Errorf("decode event: unsupported format version %d", h.V)
	}

	e := Event{Time: h.Time, Run: h.Run}
	if lexed && h.Type == "tasks" {
		if tasks, ok := lexTasksEnded(&lexer); ok {
			e.Data = tasks
			return e, nil
		}
	}

	line, output := cutBase64(line)
	var err error
	switch h.Type {
	case "run":
		e.Data, err = decodeAs[RunStarted](line)
	case "site":
		e.Data, err = decodeAs[SiteChanged](line)
	case "pilot":
		e.Data, err = decodeAs[PilotChanged](line)
	case "worker":
		e.Data, err = decodeAs[WorkerChanged](line)
	case "tasks":
		e.Data, err = decodeAs[TasksEnded](line)
	case "changed":
		e.Data, err = decodeAs[FilesChanged](line)
	case "tasks_cancelled":
		e.Data, err = decodeAs[TasksCancelled](line)
	case "run_updated":
		e.Data, err = decodeAs[RunUpdated](line)
	case "tasks_requeued":
		e.Data, err = decodeAs[TasksRequeued](line)
	case "tasks_extracted":
		e.Data, err = decodeAs[TasksExtracted](line)
	case "files":
		e.Data, err = decodeAs[FilesSent](line)
	case "transfer":
		e.Data, err = decodeAs[Transferred](line)
	case "checkpoint":
		e.Data, err = decodeAs[Checkpoint](line)
	case "warning":
		e.Data, err = decodeAs[Warned](line)
	case "note":
		e.Data, err = decodeAs[Noted](line)
	case "packages":
		e.Data, err = decodeAs[PackagesFound](line)
	case "image":
		e.Data, err = decodeAs[ImageFound](line)
	case "sandbox":
		e.Data, err = decodeAs[Sandboxed](line)
	case "installed":
		e.Data, err = decodeAs[PackagesInstalled](line)
	case "progress":
		e.Data, err = decodeAs[Progressed](line)
	case "submitted":
		e.Data, err = decodeAs[JobSubmitted](line)
	case "job":
		e.Data, err = decodeAs[JobCounted](line)
	case "end":
		e.Data, err = decodeAs[RunEnded](line)
	case "output":
		var o outputJSON
		if err = json.Unmarshal(line, &o); err == nil {
			data := o.Base64
			if output != nil {
				data = output
			}
			if o.Data != nil {
				data = []byte(*o.Data)
			}
			w := OutputWritten{Attempt: o.Attempt, Stream: o.Stream, Data: data, Task: o.Task != nil}
			if n := cmp.Or(o.Task, o.Rank); n != nil {
				w.Rank = *n
			}
			e.Data = w
		}
	default:
		return Event{}, fmt.Errorf("%w: %q", errUnknownEvent, h.Type)
	}

	if err != nil {
		return Event{}, fmt.Errorf("decode event of type %q: %w", h.Type, err)
	}
	return e, nil
}

// cutBase64 removes the "base64" field from a line and decodes it. Package json would scan its value
// four times. If the line has no such field, output is nil.
func cutBase64(line []byte) (rest, output []byte) {
	before, value, _ := bytes.Cut(line, []byte(base64Field))
	value, after, found := bytes.Cut(value, []byte(`"`))
	if !found {
		return line, nil
	}
	output, err := base64.StdEncoding.AppendDecode(nil, value)
	if err != nil {
		return line, nil
	}
	return slices.Concat(before, after), output
}

func decodeHead(line []byte) (eventHead, error) {
	var h eventHead
	err := json.Unmarshal(line, &h)
	return h, err
}

func decodeAs[T EventData](line []byte) (EventData, error) {
	var d T
	err := json.Unmarshal(line, &d)
	return d, err
}

// readEvents calls take for each event of a file, in order. It skips unknown event types, which a later
// version may add. A missing file has no events.
func readEvents(path string, take func(Event)) (readStats, error) {
	got, err := readFile(path, maxEvent, takeEvent(take))
	if errors.Is(err, fs.ErrNotExist) {
		return got, nil
	}
	if err != nil {
		err = fmt.Errorf("read events: %w", err)
	}
	return got, err
}

// takeEvent returns a function that decodes a line and passes the event to take.
func takeEvent(take func(Event)) func([]byte) error {
	return func(line []byte) error {
		e, err := DecodeEvent(line)
		if err == nil {
			take(e)
		} else if errors.Is(err, errUnknownEvent) {
			err = nil
		}
		return err
	}
}
