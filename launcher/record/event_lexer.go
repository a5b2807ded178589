package record

import (
	"bytes"
	"unicode/utf8"

	"github.com/mailru/easyjson/jlexer"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Almost all of a large events file is "tasks" events, which package json decodes too slowly. The functions
// in this file decode them as [EncodeEvent] writes them. They report false for anything else, such as an
// unknown field, and [DecodeEvent] then uses package json.
//
// This saves 58 % of the CPU time of "zorilla attach --json" for 100,000 tasks. The saved tally does not help
// attach, which reads every event (s-attach-during in BenchmarkMillion).

// lexHead decodes the fields with which every event begins, and leaves l at the event's own fields.
func lexHead(l *jlexer.Lexer) (h eventHead, ok bool) {
	// The lexer does not check the bytes of strings. After a crash, a file can have blocks of zeros.
	if !utf8.Valid(l.Data) || bytes.IndexByte(l.Data, 0) >= 0 {
		return h, false
	}

	l.Delim('{')
	for _, want := range [...]string{"v", "time", "run", "type"} {
		if lexKey(l) != want {
			return h, false
		}
		switch want {
		case "v":
			h.V = l.Int()
		case "time":
			if err := h.Time.UnmarshalJSON(l.Raw()); err != nil {
				return h, false
			}
		case "run":
			h.Run = l.String()
		case "type":
			h.Type = l.String()
		}
		l.WantComma()
	}
	return h, l.Ok()
}

// lexTasksEnded decodes the rest of a "tasks" event after [lexHead].
func lexTasksEnded(l *jlexer.Lexer) (d TasksEnded, ok bool) {
	for !l.IsDelim('}') {
		switch lexKey(l) {
		case "site":
			d.Site = l.String()
		case "host":
			d.Host = l.String()
		case "undelivered":
			d.Undelivered = l.Int()
		case "tasks":
			if d.Tasks != nil {
				return d, false
			}
			// Estimating the number of tasks is cheaper than growing the slice.
			const shortest = len(`{"task":0,"exit":0,"seconds":0},`)
			d.Tasks = make([]TaskEnded, 0, min(bytes.Count(l.Data, []byte("{"))-1, len(l.Data)/shortest))
			l.Delim('[')
			for !l.IsDelim(']') {
				task, ok := lexTaskEnded(l)
				if !ok {
					return d, false
				}
				d.Tasks = append(d.Tasks, task)
				l.WantComma()
			}
			l.Delim(']')
		default:
			return d, false
		}
		l.WantComma()
	}
	l.Delim('}')
	l.Consumed()
	return d, l.Ok()
}

func lexTaskEnded(l *jlexer.Lexer) (t TaskEnded, ok bool) {
	l.Delim('{')
	for !l.IsDelim('}') {
		switch lexKey(l) {
		case "task":
			t.Task = l.Int()
		case "exit":
			t.Exit = l.Int()
		case "seconds":
			t.Seconds = l.Float64()
		case "started":
			t.Started = l.Float64()
		case "cpu_s":
			t.CPU = l.Float64()
		case "memory":
			t.Memory = l.Int64()
		case "result":
			t.Result = l.String()
		case "reason":
			t.Reason = l.String()
		case "hints":
			t.Hints = lexStrings(l)
		case "code":
			t.Code = wire.ReasonCode(l.String())
		case "signature":
			t.Signature = l.String()
		case "was_cancelled":
			t.WasCancelled = l.Bool()
		case "from_stderr":
			t.FromStderr = l.Bool()
		default:
			return t, false
		}
		l.WantComma()
	}
	l.Delim('}')
	return t, l.Ok()
}

func lexStrings(l *jlexer.Lexer) []string {
	list := []string{}
	l.Delim('[')
	for !l.IsDelim(']') {
		list = append(list, l.String())
		l.WantComma()
	}
	l.Delim(']')
	return list
}

// lexKey returns the next key of an object. The string shares memory with the lexer's input.
func lexKey(l *jlexer.Lexer) string {
	key := l.UnsafeFieldName(true)
	l.WantColon()
	return key
}
