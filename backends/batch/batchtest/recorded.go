package batchtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// Recorded returns the named file of a txtar archive that holds command output recorded on a real
// scheduler.
func Recorded(t testing.TB, archive, name string) string {
	t.Helper()
	text, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range txtar.Parse(text).Files {
		if f.Name == name {
			return string(f.Data)
		}
	}
	t.Fatalf("the archive has no recording named %s", name)
	return ""
}

// Expect checks that the listing has the wanted status for each job. A job whose wanted state is Unknown
// must be absent from the listing.
func Expect(t testing.TB, l *batch.Listing, want map[gat.JobID]gat.JobStatus) {
	t.Helper()
	for id, w := range want {
		got, ok := l.Find(id)
		w.ID = id
		if ok != (w.State != gat.Unknown) || (ok && got != w) {
			t.Errorf("status of %s = %v (listed: %v), want %v", id, got, ok, w)
		}
	}
}

// Parse runs all of a dialect's parsers on arbitrary text. It checks that each returns either an error or
// job IDs of the dialect's form.
func Parse(t testing.TB, d *batch.Dialect, text string) {
	t.Helper()
	for _, parse := range []func(string) (*batch.Listing, error){d.States, d.Accounts} {
		l, err := parse(text)
		if err != nil {
			continue
		}
		for id := range l.Jobs {
			// A cluster name may follow the semicolon.
			if own, _, _ := strings.Cut(string(id), ";"); !d.ID(gat.JobID(own)) {
				t.Errorf("parsing %q returned the invalid job ID %q", text, id)
			}
		}
		for _, form := range []gat.JobID{"6", "6_1", "6.1", "6[1]"} {
			l.Find(form)
		}
	}
	if facts, err := d.Facts(text); err == nil {
		d.Submit(&batch.Job{Name: "n", Count: 2, Facts: facts, Spec: gat.JobSpec{ //nolint:errcheck // only checks that Submit does not panic
			Resources: gat.Resources{Cores: 2, Nodes: 2, Shape: gat.Multi, Memory: 1 << 30, GPUs: 1}}})
	}
	for _, id := range d.IDs(text, &batch.Job{Count: 2}) {
		if !d.ID(id) {
			t.Errorf("IDs(%q) returned the invalid job ID %q", text, id)
		}
	}
}

// GrowStatus checks that the dialect's Growing.Status script and its States parser agree. Both read
// listing, which is the output of the named scheduler command.
func GrowStatus(t *testing.T, d *batch.Dialect, command, listing string) {
	t.Helper()
	skip.UnlessLinux(t, "the status script uses its tools")

	bin := t.TempDir()
	answer := filepath.Join(bin, "answer")
	if err := os.WriteFile(answer, []byte(listing), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := gattest.WriteProgram(filepath.Join(bin, command), []byte("#!/bin/sh\ncat "+batch.Quote(answer)+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command("/bin/sh", "-s")
	cmd.Stdin = strings.NewReader(d.Growing.Status)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}

	want, err := d.States(listing)
	if err != nil {
		t.Fatal(err)
	}

	reported := make(map[gat.JobID]string)
	for line := range strings.Lines(string(out)) {
		f := strings.Fields(line)
		if len(f) != 2 {
			t.Errorf("malformed status line %q", line)
			continue
		}
		reported[gat.JobID(f[0])] = f[1]
	}

	for id, word := range reported {
		st, ok := want.Find(id)
		as := map[gat.State]string{gat.Queued: "queued", gat.Held: "held", gat.Running: "running"}[st.State]
		if st.State.Final() {
			as = "done"
			if st.State == gat.Cancelled && word == "cancelled" {
				as = word
			}
		} else if st.Suspended {
			as = "suspended"
		} else if st.AtJobLimit {
			as = "limited"
		}
		if !ok || word != as {
			t.Errorf("the script reports job %s as %s, want %q (%v)", id, word, as, st)
		}
	}

	for id := range want.Jobs {
		if reported[id] == "" {
			t.Errorf("the script does not report job %s", id)
		}
	}
	for _, r := range want.Ranges {
		if id := gat.JobID(r.Prefix + "1"); r.First == 1 && reported[id] == "" {
			t.Errorf("the script does not report task %s", id)
		}
	}
}
