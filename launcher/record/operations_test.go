package record

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat"
)

func TestOperationsAreCounted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	opLog, err := openOperations(dir)
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	url := "slurm+ssh://me@das"
	inner := "ssh://node1"
	bridge := gat.Operation{Site: "das/head", URL: url, Op: gat.OpRun, Detail: "zorilla-pilot attach", At: at, InProgress: true}
	opLog.Observe(bridge)
	opLog.Observe(gat.Operation{Site: "das", URL: url, Op: gat.OpSubmit, Detail: "pilot", Jobs: []gat.JobID{"7", "8"}, At: at, Took: time.Second, Up: 100})
	for i := range 3 {
		op := gat.Operation{Site: "das", URL: url, Op: gat.OpStatus, At: at.Add(time.Duration(i) * time.Minute), Took: time.Second}
		if i == 1 {
			op.Err = errors.New("squeue:\n  cannot connect")
		}
		opLog.Observe(op)
	}
	opLog.Listen("das", "", "10.0.0.1:4000")
	bridge.InProgress = false
	bridge.StartReported = true
	bridge.Up = 10
	bridge.Down = 20
	bridge.Took = time.Minute
	opLog.Observe(gat.Operation{Site: "das/node1", URL: inner, Op: gat.OpLogIn, Detail: "key id_ed25519", At: at})
	opLog.Observe(gat.Operation{Site: "das/node1", URL: inner, Op: gat.OpRun, Detail: "ls", At: at, InProgress: true})

	want := []OperationCount{
		{Number: 1, Site: "das", URL: url, Op: gat.OpRun, Detail: "zorilla-pilot attach", Count: 1, Open: 1, First: at, Last: at},
		{Number: 2, Site: "das", URL: url, Op: gat.OpSubmit, Detail: "pilot", Jobs: []string{"7", "8"}, Count: 1, Up: 100, Seconds: 1, First: at, Last: at},
		{Number: 3, Site: "das", URL: url, Op: gat.OpStatus, Count: 3, Failed: 1, Seconds: 3, First: at, Last: at.Add(2 * time.Minute), Error: "squeue: cannot connect"},
		{Number: 4, Site: "das", Op: "listen", Detail: "10.0.0.1:4000", Count: 1},
		{Number: 5, Site: "das", Host: "node1", URL: inner, Op: gat.OpLogIn, Detail: "key id_ed25519", Count: 1, First: at, Last: at},
		{Number: 6, Site: "das", Host: "node1", URL: inner, Op: gat.OpRun, Detail: "ls", Count: 1, Open: 1, First: at, Last: at},
	}
	listened := cmpopts.IgnoreFields(OperationCount{}, "First", "Last")
	if diff := cmp.Diff(want, opLog.all(), listened); diff != "" {
		t.Errorf("operations (-want +got):\n%s", diff)
	}
	// The first occurrence of each operation is written at once, so that it survives a crash.
	got, damaged, err := readOperations(filepath.Join(dir, operationsName))
	if err != nil || damaged.damaged != 0 || len(got) != len(want) {
		t.Errorf("%d entries in the file, %d damaged, %v; want %d", len(got), damaged.damaged, err, len(want))
	}
	opLog.Observe(bridge)
	want[0].Open = 0
	want[0].Up = 10
	want[0].Down = 20
	want[0].Seconds = 60
	if err := opLog.close(); err != nil {
		t.Fatal(err)
	}
	got, _, err = readOperations(filepath.Join(dir, operationsName))
	if diff := cmp.Diff(want, got, listened); err != nil || diff != "" {
		t.Errorf("the file after close: %v (-want +got):\n%s", err, diff)
	}
	if info, err := os.Stat(filepath.Join(dir, operationsName)); err != nil || (runtime.GOOS != "windows" && info.Mode().Perm() != 0o600) {
		t.Errorf("%v, %v; want mode 0600", info.Mode(), err)
	}
}

// The process that cleans up after a run appends to the same log, even if the killed launcher left a
// truncated last line.
func TestOperationsAppendToDamagedLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, operationsName)
	text := `{"v":1,"n":1,"site":"das","op":"log in","count":1,"seconds":1}
not JSON
{"v":2,"n":2,"site":"das","op":"run","count":1}
{"v":1,"n":-5,"site":"das","op":"run","count":1}
` + strings.Repeat("x", maxOperationLine+100) + `
{"v":1,"n":3,"site":"das","op":"run","detail":"ls","count":1,"open":1}
{"v":1,"n":4,"si`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	opLog, err := openOperations(dir)
	if err != nil {
		t.Fatal(err)
	}
	opLog.Observe(gat.Operation{Site: "das", Op: gat.OpLogIn, At: time.Now(), Took: time.Second})
	opLog.Observe(gat.Operation{Site: "das", Op: gat.OpRun, Detail: "rm", At: time.Now()})
	if err := opLog.close(); err != nil {
		t.Fatal(err)
	}
	got, damaged, err := readOperations(path)
	if err != nil || damaged.damaged != 4 {
		t.Errorf("%d lines are damaged, %v; want 4", damaged.damaged, err)
	}
	want := []OperationCount{
		{Number: 1, Site: "das", Op: gat.OpLogIn, Count: 2, Seconds: 2},
		{Number: 3, Site: "das", Op: gat.OpRun, Detail: "ls", Count: 1, Open: 1},
		{Number: 4, Site: "das", Op: gat.OpRun, Detail: "rm", Count: 1},
	}
	if diff := cmp.Diff(want, got, cmpopts.IgnoreFields(OperationCount{}, "First", "Last")); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// The log's size is bounded in memory and on disk, for any number of operations.
func TestOperationsAreBounded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	opLog, err := openOperations(dir)
	if err != nil {
		t.Fatal(err)
	}
	const n = 4 * maxOperations
	for i := range n {
		opLog.Observe(gat.Operation{Site: "das", Op: gat.OpRun, Detail: fmt.Sprintf("command %d %s", i, strings.Repeat("x", 100)), At: time.Now()})
	}
	all := opLog.all()
	if len(all) > maxOperations+10 {
		t.Errorf("%d entries of %d operations", len(all), n)
	}
	sum := 0
	for _, c := range all {
		sum += c.Count
	}
	if sum != n {
		t.Errorf("%d operations are counted, want %d", sum, n)
	}
	for range 1000 { // repeat one operation, and force a write each time
		opLog.written = time.Time{}
		opLog.Observe(gat.Operation{Site: "das", Op: gat.OpRun, Detail: strings.Repeat("y", gat.MaxDetail), At: time.Now()})
	}
	for i := range 5000 {
		opLog.written = time.Time{}
		opLog.Observe(gat.Operation{Site: "das", Op: gat.OpRun, Detail: fmt.Sprintf("command %d %s", i%7, strings.Repeat("x", 100)), At: time.Now()})
	}
	if err := opLog.close(); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(opLog.file.path)
	if err != nil || info.Size() > 8<<20 {
		t.Errorf("the file has %d bytes, %v", info.Size(), err)
	}
	got, damaged, err := readOperations(opLog.file.path)
	if err != nil || damaged.damaged != 0 || len(got) != len(all) {
		t.Errorf("%d entries are read back, %d damaged, %v; want %d", len(got), damaged.damaged, err, len(all))
	}
}

// readLines skips a line that exceeds the limit, and counts it as damaged.
func TestLinesAreBounded(t *testing.T) {
	t.Parallel()
	text := "first\n" + strings.Repeat("x", 1<<20) + "\n\nlast\ncut"
	var lines []string
	got, err := readLines(strings.NewReader(text), 5, func(line []byte) error { lines = append(lines, string(line)); return nil })
	if want := []string{"first", "last"}; err != nil || !slices.Equal(lines, want) {
		t.Errorf("read %q, %v; want %q", lines, err, want)
	}
	if got.damaged != 1 || !errors.Is(got.first, errLongLine) || !strings.Contains(got.first.Error(), "2") || got.completeBytes != int64(len(text)-len("cut")) {
		t.Errorf("%d damaged lines, the first: %v, %d bytes of complete lines; want line 2, and all bytes except the last line", got.damaged, got.first, got.completeBytes)
	}
}
