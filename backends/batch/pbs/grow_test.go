package pbs_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// TestGrowStatus checks that the status script for hubs and the dialect's parser agree on recorded output.
func TestGrowStatus(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the status script uses its tools")
	d := pbs.Dialect()
	for _, name := range []string{"full", "tasks", "history"} {
		bin := t.TempDir()
		text := recorded(t, name)
		var ids strings.Builder
		for line := range strings.Lines(text) {
			if id, ok := strings.CutPrefix(line, "Job Id: "); ok {
				ids.WriteString(id)
			}
		}
		for tool, answer := range map[string]string{"qselect": ids.String(), "qstat": text} {
			file := filepath.Join(bin, "answer-"+tool)
			if err := os.WriteFile(file, []byte(answer), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := gattest.WriteProgram(filepath.Join(bin, tool), []byte("#!/bin/sh\ncat "+batch.Quote(file)+"\n"), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.Command("/bin/sh", "-s")
		cmd.Stdin = strings.NewReader(d.Growing.Status)
		cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		want, err := d.States(listing(text))
		if err != nil {
			t.Fatal(err)
		}
		seen := make(map[gat.JobID]bool)
		for line := range strings.Lines(string(out)) {
			f := strings.Fields(line)
			if len(f) != 2 {
				t.Errorf("%s: malformed status line %q", name, line)
				continue
			}
			id := gat.JobID(f[0])
			seen[id] = true
			st, ok := want.Find(id)
			word := map[gat.State]string{gat.Queued: "queued", gat.Held: "held", gat.Running: "running"}[st.State]
			if st.State.Final() {
				word = "done"
			} else if st.Suspended {
				word = "suspended"
			}
			if !ok || f[1] != word {
				t.Errorf("%s: the script reports job %s as %s, want %q (%v)", name, id, f[1], word, st)
			}
		}
		for id := range want.Jobs {
			if !seen[id] {
				t.Errorf("%s: the script does not report job %s", name, id)
			}
		}
	}
}

// The launcher and the hub agree on which answers of qdel mean that a job has ended.
func TestCancelEndedJob(t *testing.T) {
	t.Parallel()
	skip.UnlessShell(t)
	d := pbs.Dialect()
	for answer, ended := range map[string]bool{
		"qdel: Request invalid for finished array subjob 46[1].head": true,
		"qdel: Job has finished 3.head":                              true,
		"qdel: Unknown Job Id 99999.pine":                            true,
		"qdel: illegally formed job identifier: 99999.nosuch":        false,
		"": false,
	} {
		const qdel = `qdel() { echo "$1" >&2; return 55; }; `
		err := exec.CommandContext(t.Context(), "sh", "-c", qdel+d.Growing.Cancel, "sh", answer).Run()
		if matches := d.Gone.MatchString(answer); matches != ended || (err == nil) != ended {
			t.Errorf("%q: the launcher accepts it: %t, and the hub's script returns %v", answer, matches, err)
		}
	}
}
