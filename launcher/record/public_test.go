package record_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestPublicCommand(t *testing.T) {
	// Words are separated by "¦". An empty result means that the command is unchanged.
	for command, want := range map[string]string{
		"run¦--env=A=1¦--input=https://me:pw@a/f?sig=1#sha256=00":  "run¦--env=A=...¦--input=https://a/f?...#sha256=00",
		"p¦ssh://me@a?jump=b¦postgres://me:pw@a/db¦az://a/f?sig=1": "p¦ssh://me@a?jump=b¦postgres://a/db¦az://a/f?...",
		`get "http://a/it's?n=UTF-8''f&sig=x" f`:                   `get "http://a/it's?..." f`,
		"curl 'http://a?b&c' f?":                                   "curl 'http://a?...' f?",
		"run¦--on-end¦mail x¦-on-end=a=b":                          "run¦--on-end¦...¦-on-end=...",
		"sbatch¦--export=ALL,A=1¦--wrap¦A=1 p":                     "sbatch¦--export=ALL,A=...¦--wrap¦A=... p",
		"A=1 2¦b=2¦p¦lr=0.1":                                       "A=...¦b=...¦p¦lr=0.1",
		"SEED={}¦LR={lr}¦p":                                        "",
		"nice¦/bin/env¦-i¦-u¦X¦A=1¦p¦lr=0.1":                       "nice¦/bin/env¦-i¦-u¦X¦A=...¦p¦lr=0.1",
		"bash¦-ec¦cd a && A='1 2' p lr=0.1":                        "bash¦-ec¦cd a && A=... p lr=0.1",
		"python3¦-c¦x=1":                                           "",
		`export A="1 2"; env B='3 4' "C=5" p n=1`:                  `export A=...; env B=... "C=..." p n=1`,
		`>$(A=1 p) sh -c 'B=2 q' | r --env C=3`:                    `>$(A=... p) sh -c 'B=... q' | r --env C=...`,
		`n=$(A=1 p) m=$n; B=x$(C=2 p) q`:                           `n=$(A=... p) m=$n; B=... q`,
		"A=1 p 'unclosed":                                          "A=...",
	} {
		if want == "" {
			want = command
		}
		public := record.PublicCommand(strings.Split(command, "¦"))
		if got := strings.Join(public, "¦"); got != want {
			t.Errorf("PublicCommand(%q) = %q, want %q", command, got, want)
		}
		if got := strings.Join(record.PublicCommand(public), "¦"); got != want {
			t.Errorf("a second call changes %q to %q", want, got)
		}
	}
}

func FuzzPublicLine(f *testing.F) {
	f.Add("A=1 env \"B=2\" sh -c 'C=`D=1 p`' <<E\n$(F=1 q)\nE")
	f.Fuzz(func(_ *testing.T, line string) { record.PublicLine(line) })
}

func TestPublicJSON(t *testing.T) {
	document, err := json.Marshal(map[string]string{"https://me@a/": "\"https://a/f?a=1&sig=2\"\n<b>\\"})
	want := `{"https://a/":"\"https://a/f?...\"\n\u003cb\u003e\\"}`
	if got := string(record.PublicJSON(document)); err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

const signedURL = "https://a/f?sig=s3cret"

func TestPublicError(t *testing.T) {
	cause := hint.Errorf(fmt.Errorf("get %s: %w", signedURL, fs.ErrNotExist), "try %s", signedURL)
	if err := record.PublicError(cause); !errors.Is(err, fs.ErrNotExist) || hint.Of(err).String() != err.Error() {
		t.Errorf("got %v, with the failures %v", err, hint.Of(err))
	}

	var end record.RunEnded
	end.SetError(cause)
	if got := fmt.Sprint(end); strings.Contains(got, "s3cret") || len(end.Failures.Hints()) != 1 {
		t.Errorf("got the event %s", got)
	}
}

func TestWarningsArePublic(t *testing.T) {
	journal, err := record.OpenJournal(filepath.Join(t.TempDir(), "events"))
	if err != nil {
		t.Fatal(err)
	}
	defer journal.Close()

	var got string
	events := record.NewEmitter("run", journal, func(e record.Event) { got = fmt.Sprint(e.Data) })
	events.Emit(record.WorkerWarning("a", 0, hint.Add(signedURL, signedURL)))
	events.Close()
	if strings.Contains(got, "s3cret") || !strings.Contains(got, "https://a/f") {
		t.Errorf("got the event %s", got)
	}
}

func TestReportIsPublic(t *testing.T) {
	out, err := record.CreateOut("", filepath.Join(t.TempDir(), "out"), "run", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()

	if err := out.WriteReport(record.Report{Error: signedURL}); err != nil {
		t.Fatal(err)
	}
	if data, err := out.Root.ReadFile("report.json"); err != nil || strings.Contains(string(data), "s3cret") {
		t.Errorf("got the report %s, %v", data, err)
	}
}
