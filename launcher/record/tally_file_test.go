package record

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"github.com/mailru/easyjson/jlexer"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

var allFields = cmp.Exporter(func(reflect.Type) bool { return true })

// fill sets every field below v, exported or not, to a distinct value that is not zero.
func fill(t testing.TB, v reflect.Value, counter *int) {
	v = reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem()
	*counter++
	n := *counter
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(n), 1).UTC()))
	case v.CanInt():
		v.SetInt(int64(n))
	case v.CanUint():
		v.SetUint(uint64(n))
	case v.CanFloat():
		v.SetFloat(float64(n) + 0.125)
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(fmt.Sprint("s", n))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), counter)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), counter)
	case kind == reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		value := reflect.New(v.Type().Elem()).Elem()
		fill(t, key, counter)
		fill(t, value, counter)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fill(t, v.Field(i), counter)
		}
	default:
		t.Fatalf("cannot fill a %s", v.Type())
	}
}

func filled[T any](t testing.TB) T {
	var value T
	fill(t, reflect.ValueOf(&value).Elem(), new(int))
	return value
}

func TestSavedTallyHasEveryField(t *testing.T) {
	path := filepath.Join(t.TempDir(), eventsName)
	overwrite(t, path, []byte("\n"))
	want := filled[Tally](t)
	if _, err := saveTally(path, want, 1); err != nil {
		t.Fatal(err)
	}
	got, _ := loadTally(path)
	if d := cmp.Diff(want, got, allFields); d != "" {
		t.Errorf("export these fields, and increase tallyVersion (-saved +loaded):\n%s", d)
	}
}

func overwrite(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// writeSweep records a sweep whose launcher is killed, with the given number of tasks in each event. It
// returns the path of the events file.
func writeSweep(t testing.TB, total, perEvent int, result string) string {
	state, err := OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	run, err := state.Create(Header{Run: "abcdefgh"})
	if err != nil {
		t.Fatal(err)
	}
	defer run.Close()
	at := time.Now()
	write := func(d EventData) {
		at = at.Add(time.Millisecond)
		if err := run.Journal.Write(Event{Time: at, Run: run.Name, Data: d}); err != nil {
			t.Fatal(err)
		}
	}
	write(RunStarted{Workers: 2, Sites: []string{"lab"}, Sweep: &SweepStarted{Tasks: total + 1}})
	write(WorkerChanged{Rank: 0, Attempt: 1, Site: "lab", State: WorkerRunning})
	write(WorkerChanged{Rank: 1, Attempt: 1, Site: "lab", State: WorkerDone, Exit: new(0)})
	write(Transferred{Site: "lab", Up: 1})
	write(Transferred{Site: "lab", Up: 2}) // not written to the file
	for first := 0; first < total; first += perEvent {
		ended := TasksEnded{Site: "lab", Host: "node17"}
		for i := first; i < first+perEvent; i++ {
			ended.Tasks = append(ended.Tasks, TaskEnded{
				Task:         i,
				Exit:         i % 2,
				Seconds:      float64(i%9999) / 1000,
				Started:      float64(at.UnixMilli()) / 1000,
				Usage:        tasks.Usage{CPU: float64(i%777) / 1000, Memory: 300<<20 + int64(i)},
				Result:       result,
				Reason:       "ValueError: no root",
				FromStderr:   true,
				WasCancelled: true,
				Signature:    "0f",
			})
		}
		write(ended)
	}
	return filepath.Join(run.Path, eventsName)
}

func TestSmallRunSavesNoTally(t *testing.T) {
	path := writeSweep(t, 100, 1, "")
	if _, err := os.Stat(path + tallySuffix); !os.IsNotExist(err) {
		t.Errorf("Stat of the saved tally = %v, want no such file", err)
	}
}

// The saved tally never changes the result of reading the events.
func TestResumedTally(t *testing.T) {
	path := writeSweep(t, 250, 2, strings.Repeat("x", 10_000))
	events, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	saved, err := os.ReadFile(path + tallySuffix)
	if err != nil {
		t.Fatal(err)
	}
	_, offset := loadTally(path)
	if offset < 2*tallyInterval || offset >= int64(len(events)) {
		t.Fatalf("the saved tally covers %d of %d bytes, want the second save and later events", offset, len(events))
	}
	replace := func(data []byte, old, with string) []byte {
		return bytes.ReplaceAll(data, []byte(old), []byte(with))
	}
	for _, tt := range []struct {
		name          string
		events, saved []byte
		resumes       bool
	}{
		{"intact", events, saved, true},
		{"events cut in a later line", events[:len(events)-9], saved, true},
		{"events cut at the offset", events[:offset], saved, true},
		{"events cut before the offset", events[:offset-1], saved, false},
		{"other events", replace(events, "xx", "xy"), saved, false},
		{"empty tally", events, nil, false},
		{"cut tally", events, saved[:len(saved)/2], false},
		{"changed tally", events, replace(saved, `"Failed":1`, `"Failed":2`), false},
		{"negative offset", events, replace(saved, `"Offset":`, `"Offset":-`), false},
		{"other version", events, replace(saved, `"Version":`, `"Version":9`), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			overwrite(t, path, tt.events)
			overwrite(t, path+tallySuffix, tt.saved)
			if _, offset := loadTally(path); (offset > 0) != tt.resumes {
				t.Errorf("resumes at offset %d, want resumption: %v", offset, tt.resumes)
			}
			var want Tally
			all, err := readEvents(path, want.Add)
			if err != nil {
				t.Fatal(err)
			}
			got, size, err := readTally(path)
			if d := cmp.Diff(want, got, allFields); d != "" || size != all.completeBytes || err != nil {
				t.Errorf("readTally: %d of %d bytes, error %v (-full +resumed):\n%s", size, all.completeBytes, err, d)
			}
			j, err := OpenJournal(path)
			if err != nil {
				t.Fatal(err)
			}
			defer j.Close()
			if d := cmp.Diff(want, j.tally, allFields); d != "" || j.file.size != all.completeBytes {
				t.Errorf("OpenJournal: %d of %d bytes (-full +resumed):\n%s", j.file.size, all.completeBytes, d)
			}
		})
	}
}

// A field that the lexer does not know is decoded correctly, but several times more slowly.
func TestLexerKnowsEveryField(t *testing.T) {
	want := filled[TasksEnded](t)
	line, err := EncodeEvent(Event{Data: want})
	if err != nil {
		t.Fatal(err)
	}
	l := &jlexer.Lexer{Data: line}
	_, headOK := lexHead(l)
	got, ok := lexTasksEnded(l)
	if d := cmp.Diff(want, got); d != "" || !headOK || !ok {
		t.Errorf("lexing %s: head %v, rest %v (-want +got):\n%s", line, headOK, ok, d)
	}
	for size := range len(line) - 1 {
		if e, err := DecodeEvent(line[:size]); err == nil {
			t.Errorf("DecodeEvent(%q) = %+v, want an error", line[:size], e)
		}
	}
	zeros := bytes.Replace(line, []byte(want.Host), make([]byte, 3), 1)
	if e, err := DecodeEvent(zeros); err == nil {
		t.Errorf("DecodeEvent(%q) = %+v, want an error", zeros, e)
	}
}

// If the lexer accepts valid JSON, package json gives the same result.
func FuzzLexer(f *testing.F) {
	const head = `{"v":1,"time":"2026-01-02T02:04:05.5Z","run":"r","type":"tasks",`
	for _, rest := range []string{
		`"site":"x","host":"h","tasks":[{"task":1,"exit":-1,"seconds":1e-7,"started":1798361670.1234567,"cpu_s":0.1,"memory":9}],"undelivered":2}`,
		`"tasks":[{"result":"{\"a\": \"\\\u00e9\ud83d\ude00\ud83d\n\"}","reason":"ü","from_stderr":true,"was_cancelled":true,"signature":"0f","code":"over-time"},{}]}`,
		`"tasks":[{"task":1}],"tasks":[{"exit":1}]}`,
		`"tasks":[{"Task":1,"result":null,"later":[]}]}`,
		`"tasks":[{"task":1.5}]}`,
		`"tasks":[]}`,
		"\"site\":\"\xff\"}",
	} {
		f.Add([]byte(head + rest))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		type event struct {
			eventHead
			TasksEnded
		}
		var got, want event
		var ok bool
		l := &jlexer.Lexer{Data: line}
		if got.eventHead, ok = lexHead(l); !ok {
			return
		}
		got.TasksEnded, ok = lexTasksEnded(l)
		if !ok || !json.Valid(line) {
			return
		}
		err := json.Unmarshal(line, &want)
		if d := cmp.Diff(want, got, allFields); d != "" || err != nil {
			t.Errorf("%q: error %v (-json +lexer):\n%s", line, err, d)
		}
	})
}

// BenchmarkMillionTasks measures reading the status of a large sweep, and decoding all its events.
func BenchmarkMillionTasks(b *testing.B) {
	for _, perEvent := range []int{1, 100} {
		path := writeSweep(b, 1_000_000, perEvent, "0.7310585786")
		b.Run(fmt.Sprintf("status/%d-per-event", perEvent), func(b *testing.B) {
			for b.Loop() {
				if info := readRun("abcdefgh", filepath.Dir(path)); info.Status.Sweep.Done != 500_000 {
					b.Fatalf("status %+v", info.Status.Sweep)
				}
			}
		})
		b.Run(fmt.Sprintf("events/%d-per-event", perEvent), func(b *testing.B) {
			for b.Loop() {
				got, err := readEvents(path, func(Event) {})
				if err != nil || got.first != nil {
					b.Fatal(err, got.first)
				}
				b.SetBytes(got.completeBytes)
			}
		})
	}
}
