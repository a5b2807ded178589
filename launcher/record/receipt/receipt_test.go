package receipt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// openState opens a state directory, in which a test writes a run's record as a launcher would.
func openState(t *testing.T, dir string) *record.State {
	t.Helper()
	state, err := record.OpenState(dir)
	if err != nil {
		t.Fatal(err)
	}
	return state
}

var receiptStart = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)

// The run uses two sites. One worker is lost with its pilot, and restarts.
func TestReceiptCountsCores(t *testing.T) {
	t.Parallel()
	state := openState(t, filepath.Join(t.TempDir(), "state"))
	run, err := state.Create(record.Header{Run: "abcdefgh", Time: receiptStart, User: "alice", Machine: "laptop", Command: []string{"zorilla", "run", "app"}})
	if err != nil {
		t.Fatal(err)
	}
	emit := func(second int, d record.EventData) {
		t.Helper()
		if err := run.Journal.Write(record.Event{Time: receiptStart.Add(time.Duration(second) * time.Second), Run: "abcdefgh", Data: d}); err != nil {
			t.Fatal(err)
		}
	}
	pilot := func(second int, site, node string, state record.PilotState) {
		emit(second, record.PilotChanged{Site: site, Node: node, Role: wire.RolePilot, State: state, Slots: 2, Cores: 8})
	}
	worker := func(second, rank, attempt int, site, node string, state record.WorkerState) {
		emit(second, record.WorkerChanged{Rank: rank, Attempt: attempt, Site: site, Node: node, State: state})
	}
	emit(0, record.RunStarted{App: "/home/alice/app", Workers: 2, Sites: []string{"das", "lisa"}})
	emit(1, record.PilotChanged{Site: "das", Node: "hub1", Role: wire.RoleHub, State: record.PilotUp})
	pilot(10, "das", "n1", record.PilotUp)
	pilot(10, "lisa", "n2", record.PilotUp)
	worker(20, 0, 1, "das", "n1", record.WorkerRunning)
	worker(20, 1, 1, "lisa", "n2", record.WorkerRunning)
	pilot(30, "lisa", "n2", record.PilotGone)
	worker(30, 1, 1, "lisa", "n2", record.WorkerLost)
	worker(40, 1, 2, "das", "n1", record.WorkerRunning)
	worker(60, 0, 1, "das", "n1", record.WorkerExited)
	worker(61, 0, 1, "das", "n1", record.WorkerDone)
	worker(60, 1, 2, "das", "n1", record.WorkerExited)
	emit(62, record.SiteChanged{Site: "das", State: record.SiteClean})
	emit(70, record.RunEnded{Outcome: record.OutcomeOK, Wall: 70, Idle: 3})
	seq, err := run.Ledger.Declare(record.Resource{Site: "das", Kind: record.KindDir, Details: record.Details{Path: "/tmp/zorilla-1/s-abcdefgh"}})
	if err != nil {
		t.Fatal(err)
	}
	run.Ledger.Confirm(seq, nil)
	run.Ledger.Remove(seq, "clean at the end")
	if err := run.Close(); err != nil {
		t.Fatal(err)
	}

	r, err := receipt.Read(state, "abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	type cores struct{ Taken, Used, Idle float64 }
	got := make(map[string]cores)
	for _, s := range r.Sites {
		got[s.Site] = cores{s.Allocated, s.Used, s.Idle}
	}
	got["all"] = cores{r.Total.Allocated, r.Total.Used, r.Total.Idle}
	want := map[string]cores{
		"das":  {52 * 8, 40*4 + 20*4, 52*8 - 60*4},
		"lisa": {20 * 8, 10 * 4, 20*8 - 10*4},
		"all":  {72 * 8, 70 * 4, 72*8 - 70*4},
	}
	if diff := cmp.Diff(want, got, cmpopts.EquateApprox(0, 1e-6)); diff != "" {
		t.Errorf("core-seconds (-want +got):\n%s", diff)
	}
	if r.State != "ok" || r.User != "alice" || r.HeldIdle != 3 || len(r.ReadErrors) > 0 {
		t.Errorf("receipt: %+v", r)
	}
	das := r.Sites[0]
	lisa := r.Sites[1]
	if das.Check != receipt.Clean || das.Checked.IsZero() || lisa.Check != receipt.NothingCreated {
		t.Errorf("verdicts: das %q, lisa %q", das.Check, lisa.Check)
	}
	text := r.Text()
	for _, want := range []string{"alice", "laptop", "/tmp/zorilla-1/s-abcdefgh", "1m10s"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}

// Whatever names and texts the record has, the lines of the receipt fit 80 columns and contain no control
// characters.
func TestReceiptTextIsPlain(t *testing.T) {
	t.Parallel()
	evil := "a\x1b[2J\r\nb\u0085" + strings.Repeat(" word", 60)
	r := receipt.Receipt{Run: "abcdefgh", State: "app", User: evil, Machine: evil, Command: []string{evil}, Dir: evil, App: evil, Error: evil, ReadErrors: []string{evil},
		Sites: []receipt.Site{{Site: "das", URLs: []string{evil}, Error: evil, Check: receipt.Left,
			Operations: []record.OperationCount{
				{Op: gat.OpLogIn, URL: evil, Detail: evil, Count: 2, Failed: 1, Error: evil},
				{Op: gat.OpRun, Host: evil, Detail: evil, Count: 3, Failed: 2, Error: evil, Open: 1, Jobs: []string{evil}},
				{Op: record.OpListen, Detail: evil, Count: 1}},
			Resources: []receipt.Resource{{Kind: record.KindDir, Path: evil, Leftover: true}, {Kind: record.KindJob, Name: evil, IDs: []string{evil}}},
		}}}
	for line := range strings.Lines(r.Text()) {
		line = strings.TrimSuffix(line, "\n")
		if utf8.RuneCountInString(line) > 80 {
			t.Errorf("a line of %d characters: %s", utf8.RuneCountInString(line), line)
		}
		if strings.ContainsFunc(line, func(c rune) bool { return c < ' ' || (c >= 0x7f && c < 0xa0) }) {
			t.Errorf("a line with control characters: %q", line)
		}
	}
}

func TestIncompleteRunBlamesNoSite(t *testing.T) {
	t.Parallel()
	r := receipt.Receipt{Run: "abcdefgh", State: record.RunState(record.OutcomeSites), Exit: 3, Incomplete: true}
	if text := r.Text(); !strings.Contains(text, "incomplete, exit status 3") {
		t.Errorf("the receipt does not say that the run is incomplete:\n%s", text)
	}
}

// A receipt lists missing and damaged files of the record. A run directory that other users may write is
// refused.
func TestReceiptOfDamagedRecord(t *testing.T) {
	t.Parallel()
	state := openState(t, filepath.Join(t.TempDir(), "state"))
	run, err := state.Create(record.Header{Run: "abcdefgh", Time: receiptStart})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := run.Ledger.Declare(record.Resource{Site: "das", Kind: record.KindDir, Details: record.Details{Path: "/tmp/x"}}); err != nil {
			t.Fatal(err)
		}
	}
	run.Ledger.Remove(3, "clean at the end")
	run.Close()
	ledger := filepath.Join(run.Path, "ledger.jsonl")
	data, err := os.ReadFile(ledger)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.SplitAfter(string(data), "\n")
	lines[2] = "\x00\xff\n" // the entry of the second resource
	lines = append(lines, `{"v":1,"op":"planned","seq":999999999,"details":{}}`+"\n", `{"v":1,"op":"removed","seq":-1}`+"\n", strings.Repeat("x", 3<<20)+"\n", `{"v":1,"op":"ma`)
	writeText(t, ledger, strings.Join(lines, ""), 0o600)
	writeText(t, filepath.Join(run.Path, "events.jsonl"), "[]\n{\"v\":1,\"type\":\"later\"}\n{\"v\":1,\"type\":\"pilot\",\"slots\":\"many\"}\n", 0o600)
	os.Remove(filepath.Join(run.Path, "operations.jsonl"))

	r, err := receipt.Read(state, "abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	if r.State != record.RunDead || len(r.Sites) != 1 || len(r.Sites[0].Resources) != 2 || r.Sites[0].Check != receipt.Left {
		t.Errorf("receipt: %+v", r)
	}
	golden.Check(t, "unread", strings.Join(r.ReadErrors, "\n"))
	if _, err := receipt.Read(state, "../../etc"); err == nil {
		t.Error("Read accepted a path as a run ID")
	}
	if os.Getuid() >= 0 { // not on Windows
		if err := os.Chmod(run.Path, 0o777); err != nil {
			t.Fatal(err)
		}
		if _, err := receipt.Read(state, "abcdefgh"); err == nil || !strings.Contains(err.Error(), run.Path) {
			t.Errorf("Read of a world-writable directory: %v; want an error that names it", err)
		}
	}
}

// Any content of a run's files gives a valid, printable receipt.
func FuzzReceipt(f *testing.F) {
	f.Add([]byte(`{"v":1,"op":"started","header":{"run":"abcdefgh"}}`+"\n"), []byte(`{"v":1,"type":"pilot","site":"das","node":"n","role":"pilot","state":"up","slots":0,"cores":-4}`+"\n"),
		[]byte(`{"v":1,"n":1,"site":"das","op":"log in","count":-1,"failed":7,"seconds":-1e300}`+"\n"))
	f.Add([]byte(`{"v":1,"op":"planned","seq":1,"details":{"jobs":["1"]},"kind":"job"}`+"\n"+`{"v":1,"op":"removed","seq":1}`+"\n"), []byte("{}\n"), []byte("\n\n{\n"))
	state, err := record.OpenState(filepath.Join(f.TempDir(), "state"))
	if err != nil {
		f.Fatal(err)
	}
	run, err := state.Create(record.Header{Run: "abcdefgh"})
	if err != nil {
		f.Fatal(err)
	}
	run.Close()
	f.Fuzz(func(t *testing.T, ledger, events, operations []byte) {
		for name, data := range map[string][]byte{"ledger.jsonl": ledger, "events.jsonl": events, "operations.jsonl": operations} {
			if err := os.WriteFile(filepath.Join(run.Path, name), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		r, err := receipt.Read(state, "abcdefgh")
		if err != nil {
			t.Fatal(err)
		}
		text := r.Text()
		if !strings.Contains(text, "abcdefgh\n") || !utf8.ValidString(text) {
			t.Errorf("the text is invalid or does not name the run:\n%q", text)
		}
		if strings.ContainsFunc(text, func(c rune) bool { return (c < ' ' && c != '\n') || (c >= 0x7f && c < 0xa0) }) {
			t.Errorf("control characters:\n%q", text)
		}
		for _, s := range r.Sites {
			if s.Idle < 0 || s.Used < 0 || s.Allocated < s.Used {
				t.Errorf("site %q: %+v", s.Site, s.Usage)
			}
		}
	})
}

func writeText(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}

// The record of an earlier release may have these texts.
func TestReceiptHasNoSecrets(t *testing.T) {
	t.Parallel()
	state := openState(t, filepath.Join(t.TempDir(), "state"))
	run, err := state.Create(record.Header{Run: "abcdefgh", Command: []string{"zorilla", "run", "env", "A=s3cret", "app"}})
	if err != nil {
		t.Fatal(err)
	}

	failures := hint.Failures{{Text: "get https://a/f?sig=s3cret"}}
	site := record.SiteChanged{Site: "das", State: record.SiteFailed}
	site.SetFailures(failures)
	end := record.RunEnded{Outcome: record.OutcomeSites, Error: failures.String(), Failures: failures}
	for _, data := range []record.EventData{record.RunStarted{App: "A=s3cret app", Sites: []string{"das"}}, site, end} {
		if err := run.Journal.Write(record.Event{Time: receiptStart, Run: "abcdefgh", Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	if err := run.Close(); err != nil {
		t.Fatal(err)
	}

	r, err := receipt.Read(state, "abcdefgh")
	if text := fmt.Sprint(r); err != nil || strings.Contains(text, "s3cret") || !strings.Contains(text, "https://a/f") {
		t.Errorf("got %s, %v", text, err)
	}
}
