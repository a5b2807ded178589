package tasks_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func stateOf(t *testing.T, table *tasks.Table) string {
	t.Helper()
	var b strings.Builder
	if err := table.WriteState(&b, tasks.Export{}); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// reread returns the table that a later run would load.
func reread(t *testing.T, s *tasks.Sweep, table *tasks.Table) *tasks.Table {
	t.Helper()
	again := tasks.NewTable(s)
	if _, err := again.ReadState(strings.NewReader(stateOf(t, table))); err != nil {
		t.Fatal(err)
	}
	return again
}

func TestStateFormat(t *testing.T) {
	s := &tasks.Sweep{Numbers: tasks.Numbers{7, 0, 5}}
	row := tasks.Row{
		State:     tasks.Failed,
		Exit:      -1,
		Seconds:   10,
		Site:      "lab",
		Host:      "pc1",
		Result:    "\"ä\\\t",
		Run:       "ab2cd3ef",
		Usage:     tasks.Usage{CPU: 0.00105, Memory: 3000},
		Outdated:  "a.py",
		Extracted: `{"e":1}`,
	}
	table := tasks.NewTable(s)
	table.Set(1, row)
	table.Set(2, tasks.Row{State: tasks.Skipped})

	const want = `{"v":2,"tasks":[7,0,5]}
{"task":0,"state":"failed","exit":-1,"seconds":10,"site":"lab","host":"pc1","result":"\"ä\\\u0009","cpu_s":0.00105,"memory":3000,"outdated":"a.py","extracted":"{\"e\":1}","run":"ab2cd3ef"}
{"task":5,"state":"skipped"}
{"tables":[]}
`
	if diff := cmp.Diff(want, stateOf(t, table)); diff != "" {
		t.Error(diff)
	}
	if got := reread(t, s, table).Row(1); got != row {
		t.Errorf("got the row %+v, want %+v", got, row)
	}
}

func TestReadState(t *testing.T) {
	const (
		head   = `{"v":2,"tasks":[1,2]}` + "\n"
		longer = `{"v":2,"tasks":[1,2,3]}` + "\n"
		done   = `{"task":1,"state":"done"}` + "\n"
		closed = `{"tables":["a"],"closed":true}` + "\n"
		third  = `{"task":3,"state":"done"}` + "\n"
	)
	export := tasks.Export{Tables: []string{"a"}}
	for name, tt := range map[string]struct {
		text string
		done int
		want tasks.StateInfo
	}{
		"closed":          {head + done + closed, 1, tasks.StateInfo{Export: tasks.Export{Tables: export.Tables, Closed: true}, Lines: 2, Appendable: true}},
		"row after table": {head + closed + done, 1, tasks.StateInfo{Export: export, Lines: 2, Appendable: true}},
		"replaced row":    {head + done + `{"task":1,"state":"waiting","later":[1]}` + "\n", 0, tasks.StateInfo{Lines: 2, Appendable: true}},
		"torn line":       {head + done + `{"task":2,"state":"done"}`, 1, tasks.StateInfo{Lines: 1}},
		"added task":      {longer + done, 1, tasks.StateInfo{Lines: 1}},
		"added result":    {longer + third, 0, tasks.StateInfo{Lines: 1, Unknown: 1}},
		"version 1":       {`{"v":1,"tasks":[1,2]}` + "\n" + done, 1, tasks.StateInfo{Lines: 1}},
		"other order":     {`{"v":2,"tasks":[2,1]}` + "\n" + done, 0, tasks.StateInfo{Lines: 1, Unknown: 1}},
	} {
		table := tasks.NewTable(&tasks.Sweep{Numbers: tasks.Numbers{1, 2}})
		got, err := table.ReadState(strings.NewReader(tt.text))
		if diff := cmp.Diff(tt.want, got); err != nil || diff != "" || table.Count(tasks.Done) != tt.done {
			t.Errorf("%s: error %v and %d done, want %d; %s", name, err, table.Count(tasks.Done), tt.done, diff)
		}
	}

	for _, text := range []string{
		"",
		done,
		`{"v":3,"tasks":[1,2]}` + "\n",
		`{"v":2,"tasks":[-1]}` + "\n",
		head + third,
		head + "\n" + done,
		head + `{"task":1,"sta` + done,
		head + `{"state":"done"}` + "\n",
		head + `{"task":1,"state":"running"}` + "\n",
		head + `{"task":1,"state":"done","run":"../a"}` + "\n",
		head + `{"task":1,"state":"done","result":"` + "\x00\"}\n",
	} {
		if _, err := tasks.NewTable(&tasks.Sweep{Numbers: tasks.Numbers{1, 2}}).ReadState(strings.NewReader(text)); err == nil {
			t.Errorf("ReadState(%q) succeeded, want an error", text)
		}
	}
}

func FuzzState(f *testing.F) {
	s := &tasks.Sweep{Numbers: tasks.Numbers{5, 6}}
	f.Add(`{"task":5,"state":"done","seconds":1.5,"result":"{\"a\":\"\\n\"}","memory":1000}`)
	f.Fuzz(func(t *testing.T, line string) {
		table := tasks.NewTable(s)
		if _, err := table.ReadState(strings.NewReader(`{"v":2,"tasks":[5,6]}` + "\n" + line + "\n")); err != nil {
			return
		}

		text := stateOf(t, table)
		for line := range bytes.Lines([]byte(text)) {
			if !json.Valid(line) {
				t.Fatalf("invalid JSON: %q", line)
			}
		}
		if again := stateOf(t, reread(t, s, table)); again != text {
			t.Fatalf("%q was read as %q", text, again)
		}
	})
}
