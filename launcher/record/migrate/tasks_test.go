package migrate_test

import (
	"bytes"
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

const (
	tableHead = "task,x,state,exit,seconds,site,host,result,cpu_seconds,peak_memory,outdated,zorilla_run\n"
	firstRow  = "1,'=a,done,0,1.250,lab,pc,'@r,0.5,1000,,abcdefgh\n"
	secondRow = "2,b,running,,,lab,pc,,,,,\n"
	oldTable  = tableHead + firstRow + secondRow
)

func outWith(t *testing.T, files map[string]string) string {
	t.Helper()
	out := t.TempDir()
	disktest.Write(t, out, files)
	return out
}

func TestTasks(t *testing.T) {
	done := tasks.Row{State: tasks.Done, Seconds: 1.25, Site: "lab", Host: "pc", Result: "@r", Run: "abcdefgh", Usage: tasks.Usage{CPU: 0.5, Memory: 1000}}
	for name, tt := range map[string]struct {
		table, log string
		isEdited   bool
	}{
		"as written":      {table: oldTable},
		"killed launcher": {table: tableHead + "1,'=a,waiting,,,,,,,,,\n" + secondRow, log: firstRow + "2,\"b\n"},
		"semicolons":      {table: strings.NewReplacer(",", ";", ".", ",").Replace(oldTable), isEdited: true},
		"Excel":           {table: "\ufeff" + strings.ReplaceAll(oldTable+",,,,,,,,,,,\n", "\n", "\r\n"), isEdited: true},
		"pandas":          {table: "," + tableHead + "0," + firstRow + "1," + secondRow, isEdited: true},
		"sorted":          {table: tableHead + secondRow + firstRow, isEdited: true},
		"own column":      {table: strings.NewReplacer(",outdated", ",note,outdated", "1000,", "1000,mine,").Replace(tableHead + firstRow), isEdited: true},
	} {
		files := map[string]string{"tasks.csv": tt.table}
		if tt.log != "" {
			files[".tasks.log"] = tt.log
		}
		state, err := migrate.Tasks(outWith(t, files), []int{1, 2})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}

		table := tasks.NewTable(&tasks.Sweep{Numbers: tasks.Numbers{1, 2}})
		info, err := table.ReadState(bytes.NewReader(state))
		if err != nil || table.Row(0) != done || table.State(1) != tasks.Waiting {
			t.Errorf("%s: got the state %s, %v", name, state, err)
		}
		if isEdited := len(info.Export.Tables) == 0; isEdited != tt.isEdited || info.Export.Closed != (tt.log == "") {
			t.Errorf("%s: got the export %+v", name, info.Export)
		}
	}
}

func TestTasksRefused(t *testing.T) {
	packed := func(index uint32, text string) string {
		return string((&sweep.Output{Index: index, Attempt: 1, Stdout: []byte(text)}).Append(nil))
	}
	for name, files := range map[string]map[string]string{
		"NA from R":            {"tasks.csv": strings.Replace(oldTable, "1000,,", "1000,NA,", 1)},
		"run as a number":      {"tasks.csv": strings.Replace(oldTable, "abcdefgh", "2.34E+56", 1)},
		"no state":             {"tasks.csv": strings.Replace(oldTable, "state", "status", 1)},
		"no rows":              {"tasks.csv": tableHead},
		"directory":            {"tasks.csv/x": ""},
		"packed, row removed":  {"tasks.csv": tableHead + firstRow, "outputs": packed(1, "")},
		"packed, rows swapped": {"tasks.csv": tableHead + secondRow + firstRow, "outputs": packed(0, "@r\n") + packed(1, "other\n")},
	} {
		if state, err := migrate.Tasks(outWith(t, files), nil); err == nil || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: got the state %s and the error %v, want a refusal", name, state, err)
		}
	}
}

func TestReadTaskValues(t *testing.T) {
	got, err := migrate.ReadTaskValues(outWith(t, map[string]string{"tasks.csv": oldTable}))
	want := migrate.TaskValues{Numbers: []int{1, 2}, Names: []string{"x"}, Values: [][]string{{"=a", "b"}}}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestResultFiles(t *testing.T) {
	got, err := migrate.ResultFiles(outWith(t, map[string]string{".tasks.files": "\n3 abcdefgh \"a b\"\"\\xff\"\n"}))
	want := `{"v":1}` + "\n" + `{"task":3,"run":"abcdefgh","files":["a b","` + "\uFFFDff\"]}\n"
	if diff := cmp.Diff(want, string(got)); err != nil || diff != "" {
		t.Error(err, diff)
	}
}
