package record_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The JSON form of events is part of the contract with scripts.
func TestEventJSON(t *testing.T) {
	three := 3
	zero := 0
	at := time.Date(2026, 1, 2, 3, 4, 5, 600, time.FixedZone("CET", 3600))
	const head = `{"v":1,"time":"2026-01-02T02:04:05.0000006Z","run":"abcdefgh","type":`
	for _, tt := range []struct {
		data record.EventData
		want string
	}{
		{record.RunStarted{App: "a.jar", Workers: 2, Min: 1, Out: "/o", Sites: []string{"x"}},
			`"run","app":"a.jar","workers":2,"min":1,"out":"/o","sites":["x"]}`},
		{record.SiteChanged{Site: "x", State: record.SiteUp, Wanted: 2, Submitted: 2, Up: 1, Slots: 4},
			`"site","site":"x","state":"up","wanted":2,"submitted":2,"up":1,"slots":4}`},
		{record.PilotChanged{Site: "x", Node: "n", Name: "h", Role: wire.RoleHub, State: record.PilotUp},
			`"pilot","site":"x","node":"n","name":"h","role":"hub","state":"up"}`},
		{record.WorkerChanged{Rank: 0, Attempt: 1, Site: "x", Node: "n", State: record.WorkerDone, Exit: &zero},
			`"worker","rank":0,"attempt":1,"site":"x","node":"n","state":"done","exit":0}`},
		{record.WorkerChanged{Rank: 7, Attempt: 2, State: record.WorkerDone, Exit: &three, Signal: "SIGKILL"},
			`"worker","rank":7,"attempt":2,"state":"done","exit":3,"signal":"SIGKILL"}`},
		{record.OutputWritten{Rank: 1, Stream: record.Stdout, Data: []byte("a <b> & ü\n")},
			`"output","rank":1,"stream":"stdout","data":"a <b> & ü\n"}`},
		{record.OutputWritten{Rank: 1, Stream: record.Stderr, Data: []byte{0xff, 0x00}},
			`"output","rank":1,"stream":"stderr","base64":"/wA="}`},
		{record.OutputWritten{Rank: 17, Stream: record.Stdout, Data: []byte("x"), Task: true},
			`"output","task":17,"stream":"stdout","data":"x"}`},
		{record.RunStarted{App: "a", Workers: 2, Min: 1, Out: "/o", Sites: []string{"x"}, Sweep: &record.SweepStarted{Tasks: 3, First: "a 1"}},
			`"run","app":"a","workers":2,"min":1,"out":"/o","sites":["x"],"sweep":{"tasks":3,"first":"a 1"}}`},
		{record.TasksEnded{Site: "x", Host: "h", Tasks: []record.TaskEnded{{Task: 1, Seconds: 0.5, Result: "0.7"}, {Task: 2, Exit: 1, Reason: "no"}}},
			`"tasks","site":"x","host":"h","tasks":[{"task":1,"exit":0,"seconds":0.5,"result":"0.7"},{"task":2,"exit":1,"seconds":0,"reason":"no"}]}`},
		{record.RunUpdated{Change: record.ChangeJobs, Count: 2}, `"run_updated","change":"jobs","count":2}`},
		{record.TasksCancelled{Numbers: []int{2, 3}, Dropped: true, Done: 1}, `"tasks_cancelled","numbers":[2,3],"dropped":true,"done":1}`},
		{record.TasksRequeued{Site: "x", Host: "h", Tasks: 5, Failed: 5, Reason: "r"}, `"tasks_requeued","site":"x","host":"h","tasks":5,"failed":5,"reason":"r"}`},
		{record.Transferred{Site: "x", Up: 1, Down: 2}, `"transfer","site":"x","up":1,"down":2}`},
		{record.Warned{Text: "careful"}, `"warning","text":"careful"}`},
		{record.ErrorWarning("x", fmt.Errorf("a: %w", hint.Failures{{Code: "c", Text: "b", Hints: []string{"h"}}}.Err())), `"warning","site":"x","text":"a: b","hints":["h"],"code":"c"}`},
		{record.WorkerWarning("x", 0, hint.Add("a", "h")), `"warning","site":"x","text":"worker 0: a","hints":["h"],"worker":0,"detail":"a"}`},
		{record.TasksEnded{Tasks: []record.TaskEnded{{Reason: "a", Hints: []string{"h", "i"}}}},
			`"tasks","site":"","host":"","tasks":[{"task":0,"exit":0,"seconds":0,"reason":"a","hints":["h","i"]}]}`},
		{record.RunEnded{Outcome: record.OutcomeApp, Exit: 3, Wall: 1.5}, `"end","outcome":"app","exit":3,"wall_s":1.5}`},
	} {
		e := record.Event{Time: at, Run: "abcdefgh", Data: tt.data}
		line, err := record.EncodeEvent(e)
		if err != nil || string(line) != head+tt.want+"\n" {
			t.Errorf("encode %+v: %v\n got %s\nwant %s", tt.data, err, line, head+tt.want)
			continue
		}
		got, err := record.DecodeEvent(line)
		if err != nil {
			t.Errorf("decode %s: %v", line, err)
		}
		e.Time = e.Time.UTC()
		if d := cmp.Diff(e, got); d != "" {
			t.Errorf("round trip (-want +got):\n%s", d)
		}
	}
	for _, bad := range []string{"", "x", "{}", `{"v":2,"type":"run"}`, `{"v":1,"type":"unheard"}`, `{"v":1,"type":"end","exit":"x"}`} {
		if e, err := record.DecodeEvent([]byte(bad)); err == nil {
			t.Errorf("decode %q = %+v, want an error", bad, e)
		}
	}
}

func FuzzDecodeEvent(f *testing.F) {
	f.Add([]byte(`{"v":1,"time":"2026-01-02T02:04:05Z","run":"r","type":"output","rank":1,"stream":"stdout","base64":"/wA="}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		e, err := record.DecodeEvent(line)
		if err != nil {
			return
		}
		if _, err := record.EncodeEvent(e); err != nil && e.Time.Year() >= 0 && e.Time.Year() < 10000 {
			t.Errorf("%+v was decoded but cannot be encoded: %v", e, err)
		}
	})
}

// The journal's file has no output events, and has transfer events only at intervals and before the end.
func TestJournalFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	j, err := record.OpenJournal(path)
	if err != nil {
		t.Fatal(err)
	}
	at := time.Now()
	for i := range 100 {
		for _, d := range []record.EventData{
			record.OutputWritten{Stream: record.Stdout, Data: []byte("x")},
			record.Transferred{Site: "a", Up: int64(i)},
		} {
			if err := j.Write(record.Event{Time: at.Add(time.Duration(i) * time.Second), Run: "r", Data: d}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := j.Status().Sites[0].Sent; got != 99 {
		t.Errorf("bytes sent = %d, want 99, because the status includes every event", got)
	}
	if err := j.Write(record.Event{Time: at, Run: "r", Data: record.RunEnded{Outcome: record.OutcomeOK}}); err != nil {
		t.Fatal(err)
	}
	j.Close()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(data), `"transfer"`); n != 11 || strings.Contains(string(data), `"output"`) {
		t.Errorf("%d transfer events in 100 s, want 11, and no output:\n%s", n, data)
	}
	if last := strings.Index(string(data), `"up":99`); last < 0 || last > strings.Index(string(data), `"end"`) {
		t.Errorf("the last transfer event is not before the end:\n%s", data)
	}
	if err := j.Write(record.Event{Time: at, Data: record.Warned{}}); err == nil {
		t.Error("Write succeeded on a closed journal")
	}
}

func TestStepsInStatus(t *testing.T) {
	j, err := record.OpenJournal(filepath.Join(t.TempDir(), "events.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	upload := func(done int64) record.Progressed {
		return record.Progressed{Step: "upload", Site: "a", Done: done, Total: 9000}
	}
	uploading := func(done, rate int64) record.Step {
		return record.Step{Name: "upload", Site: "a", Done: done, Total: 9000, Rate: rate}
	}
	start := time.Now()
	for _, test := range []struct {
		second int
		event  record.EventData
		want   []record.Step
	}{
		{0, upload(1000), []record.Step{uploading(1000, 0)}},
		{2, upload(5000), []record.Step{uploading(5000, 2000)}},
		{2, record.Progressed{Step: "read", Done: 7}, []record.Step{uploading(5000, 2000), {Name: "read", Done: 7}}},
		{3, record.Progressed{Step: "read", Finished: true}, []record.Step{uploading(5000, 2000)}},
		{6, upload(5400), []record.Step{uploading(5400, 100)}}, // the first reading is too old for the rate
		{7, upload(10), []record.Step{uploading(10, 0)}},
		{8, record.RunEnded{}, nil},
	} {
		if err := j.Write(record.Event{Time: start.Add(time.Duration(test.second) * time.Second), Data: test.event}); err != nil {
			t.Fatal(err)
		}
		if got := j.Status().Steps; !slices.Equal(got, test.want) {
			t.Errorf("after %+v: steps %+v, want %+v", test.event, got, test.want)
		}
	}
}
