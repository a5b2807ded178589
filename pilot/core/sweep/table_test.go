package sweep_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

var tasks = []*sweep.Task{
	{Number: 1, Args: []sweep.Arg{{At: 2, Text: "a b"}, {At: 9, Text: "last"}}},
	{Number: 300, Env: []string{"LR=1e-3"}, Inputs: []string{"data/\xff.fq"}},
	{},
}

func tableOf(t testing.TB, tasks ...*sweep.Task) []byte {
	t.Helper()
	var b bytes.Buffer
	w := sweep.NewTable(&b)
	for _, task := range tasks {
		if err := w.Add(task); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestTable(t *testing.T) {
	b := tableOf(t, tasks...)
	const golden = "7a6f72696c6c61207461736b7320310a01020203612062" + "09046c6173740000" + "ac02000107" + "4c523d31652d33" + "0109" + "646174612fff2e6671" + "00000000" +
		"10000000" + "1f000000" + "36000000" + "3a000000" + "03000000"
	if got := hex.EncodeToString(b); got != golden {
		t.Errorf("the encoding has changed:\n%s, want\n%s", got, golden)
	}
	table, err := sweep.OpenTable(bytes.NewReader(b), int64(len(b)))
	if err != nil || table.Len() != len(tasks) {
		t.Fatalf("open: %v, %v", table, err)
	}
	for i, want := range tasks {
		if got, err := table.Task(i); err != nil || !cmp.Equal(got, want) {
			t.Errorf("task %d: %v, %v, want %v", i, got, err, want)
		}
	}
	if _, err := table.Task(len(tasks)); err == nil {
		t.Error("Task succeeded for an index past the end, want an error")
	}
	program := []string{"python3", "sim.py", "{}", "-v"}
	if got := tasks[0].Argv(program); !slices.Equal(got, []string{"python3", "sim.py", "a b", "-v", "last"}) || program[2] != "{}" {
		t.Errorf("Argv returned %q, and the program is now %q", got, program)
	}
}

func TestTableRejectsInvalidTasks(t *testing.T) {
	for name, task := range map[string]*sweep.Task{
		"negative argument position": {Args: []sweep.Arg{{At: -1}}},
		"variable without a name":    {Env: []string{"=x"}},
		"relative path at a site":    {SiteFiles: []sweep.SiteFile{{Site: "das", Src: "x", Path: "x"}}},
		"input outside the project":  {Inputs: []string{"../x"}},
		"arguments too long":         {Args: []sweep.Arg{{Text: strings.Repeat("x", wire.MaxExecTotal)}}},
	} {
		if err := sweep.NewTable(new(bytes.Buffer)).Add(task); err == nil {
			t.Errorf("%s: Add succeeded, want an error", name)
		}
	}
	if err := sweep.NewTable(new(bytes.Buffer)).Close(); err == nil {
		t.Error("Close succeeded for a table without tasks, want an error")
	}
}

func FuzzTable(f *testing.F) {
	b := tableOf(f, tasks...)
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		table, err := sweep.OpenTable(bytes.NewReader(b), int64(len(b)))
		if err != nil {
			return
		}
		for i := range min(table.Len(), 100) {
			task, err := table.Task(i)
			if err != nil {
				if !errors.Is(err, sweep.ErrTable) {
					t.Fatalf("task %d: %v", i, err)
				}
				continue
			}
			again := tableOf(t, task)
			back, err := sweep.OpenTable(bytes.NewReader(again), int64(len(again)))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := back.Task(0); err != nil || !cmp.Equal(got, task) {
				t.Fatalf("%v is read back as %v, %v", task, got, err)
			}
		}
	})
}

func TestOutputs(t *testing.T) {
	first := sweep.Output{Index: 7, Attempt: 1, Stdout: []byte("0.4\n")}
	last := sweep.Output{Index: 8, Attempt: 2, Stdout: []byte{}, Stderr: bytes.Repeat([]byte("e"), sweep.MaxPacked)}
	b := last.Append(first.Append(nil))
	if head := hex.EncodeToString(b[:20]); head != "07000000010000000400000000000000"+"302e340a" {
		t.Errorf("the encoding has changed: %s", head)
	}
	if got := listOutputs(t, b); !slices.Equal(got, []string{`7 1 "0.4\n" 0`, `8 2 "" 65536`}) {
		t.Errorf("got %q", got)
	}
	for _, bad := range [][]byte{b[:3], b[:18], (&sweep.Output{Index: wire.MaxTasks, Attempt: 1}).Append(nil), (&sweep.Output{Attempt: 1, Stdout: make([]byte, sweep.MaxPacked+1)}).Append(nil)} {
		for _, err := range sweep.Outputs(bytes.NewReader(bad)) {
			if !errors.Is(err, sweep.ErrOutputs) {
				t.Errorf("%d malformed bytes: got %v, want ErrOutputs", len(bad), err)
			}
		}
	}
}

func listOutputs(t testing.TB, b []byte) (list []string) {
	for o, err := range sweep.Outputs(bytes.NewReader(b)) {
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, fmt.Sprintf("%d %d %.9q %d", o.Index, o.Attempt, o.Stdout, len(o.Stderr)))
	}
	return list
}

func FuzzOutputs(f *testing.F) {
	f.Add((&sweep.Output{Index: 7, Attempt: 1, Stdout: []byte("0.4\n"), Stderr: []byte("x")}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var again []byte
		for o, err := range sweep.Outputs(bytes.NewReader(b)) {
			if err != nil {
				return
			}
			again = o.Append(again)
		}
		if !bytes.Equal(again, b) {
			t.Fatalf("%x is written back as %x", b, again)
		}
	})
}
