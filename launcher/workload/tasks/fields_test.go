package tasks_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

var objects = map[string][]tasks.Field{
	`{}`: {},
	` {"loss": -1.5e-3, "ok":true , "name":"a\"\u00e4", "none":null} `: {{"loss", "-1.5e-3"}, {"ok", "true"}, {"name", `a"ä`}, {"none", "null"}},
	`{"a": NaN, "b": Infinity, "c": [-Infinity, {"d": 1}]}`:            {{"a", "NaN"}, {"b", "Infinity"}, {"c", `[-Infinity, {"d": 1}]`}},
	`{"test": {"loss": 0, "top": {"5": 1E+2}}, "n": []}`:               {{"test.loss", "0"}, {"test.top.5", "1E+2"}, {"n", "[]"}},
	`{"a": 1, "b": 2, "a": 3}`:                                         {{"a", "3"}, {"b", "2"}},
	`{"\u001b[2J": "x\ny"}`:                                            {{`\u001b[2J`, `x\ny`}},

	``: nil, `1`: nil, `[1]`: nil, `{`: nil, `{"a":1`: nil, `{"a":1,}`: nil, `{"a":1} x`: nil, `{'a': 1}`: nil, `{"a":01}`: nil,
	`{"a":1.}`: nil, `{"a":-}`: nil, `{"a":1e}`: nil, `{"a":"\x"}`: nil, `{"a":"\`: nil, `{"a":[1,]}`: nil, `{"a":}`: nil,
	`{"a":` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + `}`: nil,
}

func TestFields(t *testing.T) {
	for text, want := range objects {
		if diff := cmp.Diff(want, tasks.Fields(text)); diff != "" {
			t.Errorf("%s: %s", text, diff)
		}
	}
}

// FuzzFields checks that Fields accepts the same objects as package encoding/json.
func FuzzFields(f *testing.F) {
	for text := range objects {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := tasks.Fields(text) != nil
		if strings.ContainsAny(text, "NI") || strings.Count(text, "[")+strings.Count(text, "{") > 60 {
			return // Python's constants, or perhaps too deep
		}
		if want := json.Valid([]byte(text)) && strings.TrimSpace(text)[0] == '{'; got != want {
			t.Errorf("%q: accepted is %v, want %v", text, got, want)
		}
	})
}

func BenchmarkFields(b *testing.B) {
	for b.Loop() {
		tasks.Fields(`{"loss": 0.123456789, "accuracy": 0.9871, "epochs": 12, "model": "resnet"}`)
	}
}

func TestDroppedTaskHasNoColumns(t *testing.T) {
	table := tasks.NewTable(&tasks.Sweep{Numbers: []int{1, 2}})
	table.Set(0, tasks.Row{State: tasks.Dropped, Result: `{"typo":1}`, Extracted: `{"added":2}`})
	table.Set(1, tasks.Row{State: tasks.Done, Result: `{"loss":3}`})
	keys, _ := table.Keys()
	if diff := cmp.Diff([]string{"loss"}, keys); diff != "" {
		t.Error(diff)
	}
}

func TestKeyColumns(t *testing.T) {
	s := &tasks.Sweep{Params: []tasks.Param{{Name: "lr", Values: []string{"1", "2", "3"}}}}
	table := tasks.NewTable(s)
	table.Set(2, tasks.Row{State: tasks.Done, Result: `{"result.lr":7,"":8,"loss":"a,b"}`})
	table.Set(1, tasks.Row{State: tasks.Done, Result: `text`})
	table.Set(0, tasks.Row{State: tasks.Done, Result: `{"loss":4,"lr":5,"exit":6}`})
	var b strings.Builder
	if err := table.Write(&b); err != nil {
		t.Fatal(err)
	}
	want := `task,lr,state,exit,seconds,site,host,result,cpu_seconds,peak_memory,loss,result.result.lr,result.exit,result.lr,result.,outdated,zorilla_run
1,1,done,0,0.000,,,"{""loss"":4,""lr"":5,""exit"":6}",,,4,5,6,,,,
2,2,done,0,0.000,,,text,,,,,,,,,
3,3,done,0,0.000,,,"{""result.lr"":7,"""":8,""loss"":""a,b""}",,,"a,b",,,7,8,,
`
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Error(diff)
	}
	if _, omitted := table.Keys(); omitted {
		t.Error("keys were omitted from a small table")
	}

	many := `{"loss":1`
	for i := range tasks.MaxKeys {
		many += fmt.Sprintf(`,"k%d":1`, i)
	}
	for result, want := range map[string]int{many + "}": tasks.MaxKeys, `{"` + strings.Repeat("k", tasks.MaxKeyLength+1) + `":1}`: 5} {
		table.Set(1, tasks.Row{State: tasks.Done, Result: result})
		if keys, omitted := table.Keys(); len(keys) != want || !omitted {
			t.Errorf("%.20s: got %d keys, omitted %v; want %d, true", result, len(keys), omitted, want)
		}
	}
}

// The keys depend only on the current rows, whatever was set or asked before.
func TestKeysOfChangingRows(t *testing.T) {
	const count = 5
	s := &tasks.Sweep{Numbers: make([]int, count)}
	table := tasks.NewTable(s)
	rows := []tasks.Row{{}}
	for _, key := range []string{"a", "b", "c", "d", strings.Repeat("k", tasks.MaxKeyLength+1)} {
		rows = append(rows, tasks.Row{State: tasks.Done, Result: fmt.Sprintf(`{%q: 1}`, key)})
	}
	random := rand.New(rand.NewPCG(1, 1))
	for step := range 1000 {
		table.Set(random.IntN(count), rows[random.IntN(len(rows))])
		fresh := tasks.NewTable(s)
		for i := range count {
			fresh.Set(i, table.Row(i))
		}
		got, gotOmitted := table.Keys()
		want, wantOmitted := fresh.Keys()
		if !slices.Equal(got, want) || gotOmitted != wantOmitted {
			t.Fatalf("step %d: got %q, %v; want %q, %v", step, got, gotOmitted, want, wantOmitted)
		}
	}
}

func TestNearObjectWarning(t *testing.T) {
	for result, want := range map[string]bool{"}": true, "{'loss': 0.3}": true, `{"loss": 0.3}`: false, "{'a', 'b'}": false, "  }": false, "": false} {
		if got := tasks.NearObjectWarning(result); (got != "") != want {
			t.Errorf("%q: got the warning %q, want one: %v", result, got, want)
		}
	}
}
