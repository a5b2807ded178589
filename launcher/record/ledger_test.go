package record_test

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func openLedger(t *testing.T, path string) *record.Ledger {
	t.Helper()
	l, err := record.OpenLedger(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestLedger(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.jsonl")
	l := openLedger(t, path)
	if err := l.Begin(record.Header{Run: "abcdefgh", PID: 7}); err != nil {
		t.Fatal(err)
	}
	resources := []record.Resource{
		{Site: "das", Kind: record.KindLogin, Details: record.Details{URLs: []string{"ssh://me@fs0"}, Hosts: []string{"n1"}}},
		{Site: "das", Kind: record.KindDir, Details: record.Details{Path: "/tmp/z"}},
		{Site: "das", Kind: record.KindBinary, Details: record.Details{Path: "/tmp/z/pilot", Keep: true}},
		{Site: "das", Host: "n1", Kind: record.KindPilot, Details: record.Details{Path: "/tmp/z/1"}},
		{Site: "here", Kind: record.KindLocalDir, Local: true, Details: record.Details{Path: "/tmp/y"}},
	}
	for i, m := range resources {
		seq, err := l.Declare(m)
		if err != nil || seq != i+1 {
			t.Fatalf("Declare(%+v) = %d, %v; want %d", m, seq, err, i+1)
		}
	}
	// The entries are in the file before the resources are created.
	if before, err := record.ReadLedger(path); err != nil || len(before.Open()) != len(resources) {
		t.Fatalf("read back: %v, %v", before, err)
	}
	if err := l.Confirm(4, func(w *record.Details) {
		w.PID = 42
		w.Start = "t1"
	}); err != nil {
		t.Fatal(err)
	}
	if err := l.Remove(2, "removed"); err != nil {
		t.Fatal(err)
	}
	if err := l.Remove(2, "again"); err != nil {
		t.Errorf("second Remove: %v", err)
	}
	if err := l.Remove(6, ""); err == nil {
		t.Error("Remove succeeded for an entry that does not exist")
	}
	if err := l.Confirm(0, nil); err == nil {
		t.Error("Confirm succeeded for an entry that does not exist")
	}

	read, err := record.ReadLedger(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(l.All(), read.All(), cmpopts.EquateApproxTime(0)); d != "" {
		t.Errorf("entries differ (-written +read):\n%s", d)
	}
	if b := read.Header(); b.Run != "abcdefgh" || b.PID != 7 {
		t.Errorf("header: %+v", b)
	}
	var names []string
	for _, m := range read.Open() {
		if m.Leftover() {
			names = append(names, m.Name())
		}
	}
	golden.Check(t, "leftovers", strings.Join(names, "\n"))
	if _, err := read.Declare(record.Resource{}); err == nil {
		t.Error("Declare succeeded on a read-only ledger")
	}
	if info, err := os.Stat(path); err != nil || (runtime.GOOS != "windows" && info.Mode().Perm() != 0o600) {
		t.Errorf("mode %v, %v; want 0600", info.Mode(), err)
	}
}

// If a launcher dies in the middle of a write, its ledger can still be read and extended.
func TestLedgerTorn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.jsonl")
	l := openLedger(t, path)
	for _, p := range []string{"/a", "/b"} {
		if _, err := l.Declare(record.Resource{Kind: record.KindDir, Details: record.Details{Path: p}}); err != nil {
			t.Fatal(err)
		}
	}
	l.Close()
	full, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	first := strings.IndexByte(string(full), '\n') + 1
	for cut := first; cut < len(full); cut++ {
		if err := os.WriteFile(path, full[:cut], 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := record.ReadLedger(path)
		if err != nil || len(got.All()) != 1 {
			t.Fatalf("cut at %d: %v, %v", cut, got.All(), err)
		}
		l := openLedger(t, path)
		seq, err := l.Declare(record.Resource{Kind: record.KindDir, Details: record.Details{Path: "/c"}})
		if err != nil || seq != 2 {
			t.Fatalf("cut at %d: Declare = %d, %v; want 2", cut, seq, err)
		}
		l.Close()
		got, err = record.ReadLedger(path)
		if err != nil || len(got.All()) != 2 || got.All()[1].Details.Path != "/c" {
			t.Fatalf("cut at %d, then extended: %+v, %v", cut, got.All(), err)
		}
	}
}

func TestLedgerOfLaterVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.jsonl")
	if err := os.WriteFile(path, []byte(`{"v":2,"op":"planned"}`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := record.ReadLedger(path)
	golden.Check(t, "", err, path, "$LEDGER")
}

// Declare fails if it cannot record the resource, so that the caller does not create it.
func TestLedgerClosed(t *testing.T) {
	l := openLedger(t, filepath.Join(t.TempDir(), "ledger.jsonl"))
	l.Close()
	if seq, err := l.Declare(record.Resource{Kind: record.KindDir}); err == nil {
		t.Errorf("Declare after Close = %d", seq)
	}
}

func TestLedgerConcurrent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.jsonl")
	l := openLedger(t, path)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 50 {
				seq, err := l.Declare(record.Resource{Kind: record.KindDir, Local: true})
				if err != nil {
					t.Error(err)
					return
				}
				if err := l.Remove(seq, ""); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	got, err := record.ReadLedger(path)
	if err != nil || len(got.All()) != 400 || len(got.Open()) != 0 {
		t.Errorf("%d made, %d open, %v; want 400 and 0", len(got.All()), len(got.Open()), err)
	}
}

func BenchmarkLedgerDeclare(b *testing.B) {
	for _, local := range []bool{true, false} {
		b.Run(map[bool]string{true: "local", false: "remote"}[local], func(b *testing.B) {
			l, err := record.OpenLedger(filepath.Join(b.TempDir(), "ledger.jsonl"))
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()
			for b.Loop() {
				if _, err := l.Declare(record.Resource{Kind: record.KindDir, Local: local, Details: record.Details{Path: "/tmp/x"}}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
