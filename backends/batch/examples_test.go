//go:build unix

package batch_test

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

// TestExampleAnswers runs the commands of each example against programs that print a
// scheduler's answers. Those of OAR and HTCondor were recorded; the others are from manuals.
func TestExampleAnswers(t *testing.T) {
	for _, c := range []struct {
		name, submit, status string
		count                int
		publicStdin          bool   // other users can list what the submit command reads
		needs                string // an argument that is needed for this output format
		submitted, listed    string
		want                 []gat.JobID
	}{
		{
			name: "oar", submit: "oarsub", status: "oarstat", count: 1,
			submitted: "[ADMISSION RULE] Modify resource description with type constraints\nOAR_JOB_ID=2\n",
			listed:    "Job_Id: 2\n    job_array_id = 2\n    job_array_index = 1\n    name = many\n    project = default\n    owner = user\n    state = Running\n",
			want:      []gat.JobID{"2"},
		},
		{
			name: "htcondor", submit: "condor_submit", status: "condor_q", count: 1, publicStdin: true, needs: "-terse",
			submitted: "1.0 - 1.0\n",
			listed:    "1.0\t2\tmany\tundefined\n",
			want:      []gat.JobID{"1.0"},
		},
		{
			name: "htcondor", submit: "condor_submit", status: "condor_q", count: 2, publicStdin: true, needs: "-terse",
			submitted: "1.0 - 1.1\n",
			listed:    "1.0\t2\tmany\tundefined\n1.1\t2\tmany\tundefined\n",
			want:      []gat.JobID{"1.0", "1.1"},
		},
		{
			name: "lsf", submit: "bsub", status: "bjobs", count: 1, publicStdin: true,
			submitted: "Job <811> is submitted to default queue <normal>.\n",
			listed:    "811|0|RUN|-|many|-\n",
			want:      []gat.JobID{"811"},
		},
		{
			name: "torque", submit: "qsub", status: "qstat", count: 1,
			submitted: "17.head.example.org\n",
			listed:    "Job Id: 17.head.example.org\n    Job_Name = many\n    Job_Owner = user@head\n    job_state = R\n\n",
			want:      []gat.JobID{"17.head.example.org"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			public := `printf '%s\n' "$@" >"$HOME/public"` + "\n"
			if c.publicStdin {
				public += `cat >>"$HOME/public"` + "\n"
			}
			for name, text := range map[string]string{
				c.submit: public + "printf %s '" + c.submitted + "'",
				c.status: "printf %s '" + c.listed + "'",
				"id":     `case $1 in -un) echo user ;; *) exec /usr/bin/id "$@" ;; esac`,
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			run := func(argv []string, stdin string) string {
				cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
				cmd.Env = []string{"HOME=" + dir, "TMPDIR=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH")}
				cmd.Stdin = strings.NewReader(stdin)
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%q: %v: %s", argv, err, out)
				}
				return string(out)
			}
			d := exampleDialect(t, c.name)
			r, err := batch.New(d, local.Backend{}).(gat.Renderer).Render(&url.URL{Scheme: c.name + "+local"}, gat.JobSpec{Argv: []string{"/bin/true"}, Count: c.count})
			if err != nil {
				t.Fatal(err)
			}

			// If the script leaked in any encoding, the public text would be at least as long.
			script := strings.Repeat("# secret\n", 500)
			ids := d.IDs(run(r.Submit, script), &batch.Job{Count: c.count})
			if !slices.Equal(ids, c.want) {
				t.Errorf("IDs(%q) = %q, want %q", c.submitted, ids, c.want)
			}
			shown, err := os.ReadFile(filepath.Join(dir, "public"))
			if err != nil || len(shown) >= len(script) || !strings.Contains(string(shown), c.needs) {
				t.Errorf("other users can list %.300q (%v); want %q in it, and not the script", shown, err, c.needs)
			}

			listing, err := d.States(run(r.Status, ""))
			if err != nil {
				t.Fatal(err)
			}
			for _, id := range c.want {
				if status, _ := listing.Find(id); status.State != gat.Running {
					t.Errorf("the listing %q gives %v for job %s, want running", c.listed, status, id)
				}
			}
		})
	}
}

func exampleDialect(t *testing.T, name string) *batch.Dialect {
	t.Helper()
	var sites struct {
		Dialect map[string]gat.CustomDialect
	}
	text, err := os.ReadFile("../../examples/dialects/" + name + ".toml")
	if err == nil {
		err = toml.Unmarshal(text, &sites)
	}
	if err != nil {
		t.Fatal(err)
	}
	cfg := sites.Dialect[name]
	cfg.Name = name
	return custom(t, cfg)
}
