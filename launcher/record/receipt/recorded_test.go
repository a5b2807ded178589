package receipt_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

// The fixture is the record of a run whose launcher was killed in the middle of a
// write. The record can be read and extended.
func TestRecordedState(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	state, err := record.OpenState(filepath.Join(dir, "state"))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "state", "runs", "abcdefgh")
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	writeText(t, filepath.Join(path, "lock"), "", 0o600)
	for _, name := range []string{"ledger.jsonl", "events.jsonl", "operations.jsonl"} {
		text, err := os.ReadFile(filepath.Join("testdata", "killed", name))
		if err != nil {
			t.Fatal(err)
		}
		writeText(t, filepath.Join(path, name), string(text), 0o600)
	}
	check := func(when string, left int) {
		t.Helper()
		info, err := state.Run("abcdefgh")
		if err != nil || info.Err != nil || info.Running || info.Ended || info.User != "alice" || len(info.Leftovers) != left || info.Status.Workers != 2 {
			t.Errorf("%s: the run is %+v, %v; want a killed run with %d remaining resources", when, info, err, left)
		}
		r, err := receipt.Read(state, "abcdefgh")
		if err != nil || len(r.ReadErrors) > 0 || r.State != record.RunDead || len(r.Sites) != 1 || len(r.Sites[0].Resources) != 2 || len(r.Sites[0].Operations) != 2 || r.Sites[0].Operations[1].Count != 8 {
			t.Errorf("%s: the receipt is %+v, %v", when, r, err)
		}
	}
	check("before the cleanup", 2)
	run, err := state.Adopt("abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	left := run.Ledger.Open()
	if n := len(left); n != 3 || left[2].Kind != record.KindPilot || left[2].Details.Job == "" {
		t.Errorf("open resources are %+v; want the login, a directory and a pilot", left)
	}
	if err := run.Ledger.Remove(3, "test removal"); err != nil {
		t.Error(err)
	}
	if err := run.Journal.Write(record.Event{Run: "abcdefgh", Data: record.Warned{Site: "here", Text: "test warning"}}); err != nil {
		t.Error(err)
	}
	if err := run.Close(); err != nil {
		t.Error(err)
	}
	check("after a cleanup", 1)
}
