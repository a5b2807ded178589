package hosts_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// odd is text that a shell would interpret if it were not quoted correctly.
const odd = `it's "odd" $HOME $(id) \\ ` + "`id` !! * ~ {a,b} ; & | < > # é 漢字\ttab\nsecond line "

// TestSpecialCharacters passes special characters through arguments, paths, the environment and standard input.
func TestSpecialCharacters(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	const scratch = "/é#~%+,=@" // other special characters are refused
	for _, h := range []*testbed.Host{farm.Plain, farm.Bastion, farm.Inner1} {
		h.Scratch(t, scratch, 64<<20, false)
	}
	dir := filepath.Join(b.Dir, `in put's "$dir" é !`)
	if err := os.MkdirAll(filepath.Join(dir, "sub dir"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "sub dir", `f $(id) "x".txt`), []byte("content\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	app := filepath.Join(b.Dir, `my app's "name" $HOME é !.sh`)
	if err := os.WriteFile(app, []byte(`#!/bin/sh
printf '%s\0' "$@" "$ODD" "$(cat "$1"/*/*)"
echo made >"out put \$x.txt"
cat
`), 0o700); err != nil {
		t.Fatal(err)
	}
	stdin := filepath.Join(b.Dir, `std in's`)
	if err := os.WriteFile(stdin, []byte(odd), 0o600); err != nil {
		t.Fatal(err)
	}
	job := workload.Job{
		App:           app,
		Args:          []string{filepath.Base(dir), odd, "", "-n", "--", "$ZORILLA_RANK", "\x01\x7f"},
		Workers:       3,
		Inputs:        []workload.Input{{Src: dir}},
		Stdin:         stdin,
		WorkerOptions: wire.WorkerOptions{Env: []string{"ODD=" + odd}, Outputs: []string{"out put *"}},
	}
	sites := e2e.LocalSite + fmt.Sprintf("[site.plain]\nurl = %[1]q\nscratch = %[2]q\nslots = 1\n[site.cluster]\nurl = %[3]q\nhosts = [\"inner1\"]\nscratch = %[2]q\nslots = 1\n",
		b.URL(farm.Plain), scratch, b.URL(farm.Bastion))
	r, _ := b.Run(job, sites, nil)
	e2e.WantOK(t, r)
	want := strings.Join(append(job.Args, odd, "content", odd), "\x00")
	for rank := range job.Workers {
		if diff := cmp.Diff(want, b.Stdout(r, rank)); diff != "" {
			t.Errorf("rank %d (want -, got +):\n%s", rank, diff)
		}
		if got, err := os.ReadFile(filepath.Join(r.Out, record.WorkerName(rank), "out put $x.txt")); string(got) != "made\n" {
			t.Errorf("rank %d wrote %q, error %v", rank, got, err)
		}
	}
	if got := e2e.OnHost(t, farm.Plain, `ls -A "$1"`, scratch); got != "" {
		t.Errorf("%s still contains %q", scratch, got)
	}
	b.WantNoLocalLeftovers(r.Run)
	farm.NoLeftovers(t)
}

func TestSetup(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	site := e2e.BadURL(b.URL(farm.Plain))
	setup := `setup = ["export GREETING='hi there'", "module load x || true", "cd /", "greet() { echo no; }"]` + "\n"
	r, _ := runAndCheckClean(b, workload.Job{App: b.Script("echo $GREETING\n"), Workers: 1}, site+setup, nil)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "hi there\n" {
		t.Errorf("printed %q, want hi there", got)
	}
	// The setup lines cannot read the boot record from standard input, and their output is not part of any
	// worker's output.
	r, _ = runAndCheckClean(b, workload.Job{App: b.Script("echo ${STOLEN:-nothing}\n"), Workers: 1},
		site+`setup = ["read STOLEN && export STOLEN; cat", "echo noise", "echo more noise >&2"]`+"\n", nil)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "nothing\n" {
		t.Errorf("printed %q, want nothing", got)
	}
	for name, c := range map[string]struct{ setup, mentions string }{
		"a line exits the shell":    {`setup = ["echo no licence today >&2; exit 7"]`, "no licence today"},
		"a line has a syntax error": {`setup = ["if then"]`, "yntax error"},
		"a line fails":              {`setup = ["export A=1; if false; then B=2; fi", "module-that-is-not-there load java"]`, "module-that-is-not-there"},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			c := e2e.BadSite{Site: site + c.setup + "\n", Mentions: []string{c.mentions, "setup"}}
			failsAlone(b, c)
			succeedsWithLocalSite(b, c)
		})
	}
}
