package batch_test

import (
	"errors"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// customSlurm returns a custom dialect for the fake Slurm.
func customSlurm() gat.CustomDialect {
	return gat.CustomDialect{
		Name:   "homemade",
		Submit: "sbatch --job-name={name} {count:--array=1-%s} {queue:--partition=%s} {native} < {script}",
		Status: "squeue -u {user} | tail -n +2",
		Cancel: "scancel {ids}",
		ID:     `^([1-9][0-9]*)$`,
		Job:    `^(?P<id>[0-9_]+)\|(?P<state>[A-Z]+)\|(?P<reason>[^|]*)\|(?P<name>.*)$`,
		States: map[string]string{"PENDING": "queued", "RUNNING": "running", "COMPLETED": "done", "FAILED": "failed", "CANCELLED": "cancelled"},
		Array:  true,
		Task:   "{id}_{index}",
		Env:    map[string]string{"GAT_JOB": "${SLURM_ARRAY_JOB_ID:-$SLURM_JOB_ID}${SLURM_ARRAY_TASK_ID:+_$SLURM_ARRAY_TASK_ID}", "GAT_CORES": "$SLURM_CPUS_ON_NODE"},
	}
}

func custom(t *testing.T, cfg gat.CustomDialect) *batch.Dialect {
	t.Helper()
	d, err := batch.Custom(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestCustomConformance(t *testing.T) {
	t.Parallel()
	batchtest.Slurm(t, custom(t, customSlurm()), local.Backend{}).Conformance(t)
}

// The error for an invalid description names the key. Each case's label starts with that key.
func TestCustomRejectsInvalidDescription(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*gat.CustomDialect){
		"name: upper case":             func(c *gat.CustomDialect) { c.Name = "No" },
		"submit: blank":                func(c *gat.CustomDialect) { c.Submit = " " },
		"submit: bad placeholder":      func(c *gat.CustomDialect) { c.Submit = "x {memory}" },
		"submit: format without value": func(c *gat.CustomDialect) { c.Submit = "x {queue:-q}" },
		"status: NUL":                  func(c *gat.CustomDialect) { c.Status = "x\x00" },
		"cancel: without IDs":          func(c *gat.CustomDialect) { c.Cancel = "x" },
		"id: blank":                    func(c *gat.CustomDialect) { c.ID = "" },
		"id: bad syntax":               func(c *gat.CustomDialect) { c.ID = "(" },
		"job: without state":           func(c *gat.CustomDialect) { c.Job = "(?P<id>x)" },
		"states: nil":                  func(c *gat.CustomDialect) { c.States = nil },
		"states: bad target":           func(c *gat.CustomDialect) { c.States = map[string]string{"R": "run"} },
		"task: without index":          func(c *gat.CustomDialect) { c.Task = "x" },
		"array: without count":         func(c *gat.CustomDialect) { c.Submit = "x" },
		"directives: not a comment":    func(c *gat.CustomDialect) { c.Directives = []string{"x"} },
		"directives: bad placeholder":  func(c *gat.CustomDialect) { c.Directives = []string{"#x {y}"} },
		"env: bad name":                func(c *gat.CustomDialect) { c.Env = map[string]string{"HOME": "x"} },
		"env: bad value":               func(c *gat.CustomDialect) { c.Env = map[string]string{"GAT_JOB": `"; rm`} },
	} {
		cfg := customSlurm()
		change(&cfg)
		_, err := batch.Custom(cfg)
		key, _, _ := strings.Cut(want, ":")
		if e, ok := errors.AsType[*gat.DialectError](err); !ok || e.Key != key {
			t.Errorf("%s: error %v, want one about the key %q", want, err, key)
		}
		golden.Check(t, want, err)
	}
}

// Values with characters that are special to sh are rejected for every key.
func TestCustomHostileValues(t *testing.T) {
	t.Parallel()
	d := custom(t, customSlurm())
	for _, hostile := range []string{"a b", "a;b", "$(x)", "`x`", "a'b", `a"b`, "a\\b", "a|b", "a>b", "ä"} {
		for key, r := range map[string]gat.Resources{"queue": {Queue: hostile}, "account": {Account: hostile}, "constraint": {Constraint: hostile}} {
			if err := d.Refuse(gat.JobSpec{Resources: r}); gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != key {
				t.Errorf("%s %q: %v, want an error of class invalid that names the key", key, hostile, err)
			}
		}
	}
}

// The tool that errors name is the scheduler's, even if another program writes its input.
func TestCustomTool(t *testing.T) {
	t.Parallel()
	for submit, want := range map[string]string{
		"qsub {count} | tail -1":                     "qsub",
		"printf '%s' 'a||b' \\\n {count} | submit -": "submit",
	} {
		cfg := customSlurm()
		cfg.Submit = submit
		if got := custom(t, cfg).Tool; got != want {
			t.Errorf("the tool of %q is %q, want %q", submit, got, want)
		}
	}
}

func TestCustomRendering(t *testing.T) {
	t.Parallel()
	cfg := customSlurm()
	cfg.Directives = []string{"#X -q {queue}", "#X -t {walltime_hms}{memory_mb:,mem=%s}", "#X always"}
	b := batch.New(custom(t, cfg), local.Backend{})
	r, err := b.(gat.Renderer).Render(&url.URL{Scheme: "homemade+local"}, gat.JobSpec{Argv: []string{"/bin/true"}, Name: "n", Count: 7,
		Resources: gat.Resources{Walltime: 90 * time.Minute, Memory: 3 << 20, Native: []string{`--a "b c"`, "--d"}}})
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(r.Script, "\n{\n")
	if diff := cmp.Diff("#!/bin/sh\n#X -t 01:30:00,mem=3\n#X always", head); diff != "" {
		t.Error(diff)
	}
	if want := `sbatch --job-name=n --array=1-7  '--a' 'b c' '--d' < "$gat_script"`; !strings.Contains(r.Submit[2], want) {
		t.Errorf("submit is %q, want %q in it", r.Submit[2], want)
	}
}

// The example dialects are valid, and render syntactically correct shell code.
func TestCustomExamples(t *testing.T) {
	t.Parallel()
	skip.UnlessShell(t)
	files, err := filepath.Glob("../../examples/dialects/*.toml")
	if err != nil || len(files) == 0 {
		t.Fatalf("found the examples %q, %v; want some", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), "Untested") && !strings.Contains(string(text), "one trial by hand") {
			t.Errorf("%s does not say how little it has been tested", file)
		}
		var sites struct {
			Dialect map[string]gat.CustomDialect
		}
		if err := toml.Unmarshal(text, &sites); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		for _, name := range slices.Sorted(maps.Keys(sites.Dialect)) {
			cfg := sites.Dialect[name]
			cfg.Name = name
			d := custom(t, cfg)
			b := batch.New(d, local.Backend{})
			for _, r := range []gat.Resources{{}, {Queue: "q", Account: "a", Constraint: "big", Cores: 2, GPUs: 1, Memory: 1 << 30, Walltime: time.Hour, Native: []string{"-x y"}}} {
				out, err := b.(gat.Renderer).Render(&url.URL{Scheme: name + "+local"}, gat.JobSpec{Argv: []string{"/bin/true"}, Count: 2, Resources: r})
				if err != nil {
					t.Fatalf("%s: %v", file, err)
				}
				for _, sh := range []string{out.Script, out.Submit[2], out.Status[2], out.Cancel[2]} {
					if output, err := exec.Command("/bin/sh", "-n", "-c", sh).CombinedOutput(); err != nil {
						t.Errorf("%s: %v: %s\n%s", file, err, output, sh)
					}
				}
			}
		}
	}
	lsf := "Job <811> is submitted to queue <normal>.\n"
	var sites struct {
		Dialect map[string]gat.CustomDialect
	}
	text, _ := os.ReadFile("../../examples/dialects/lsf.toml")
	if err := toml.Unmarshal(text, &sites); err != nil {
		t.Fatal(err)
	}
	cfg := sites.Dialect["lsf"]
	cfg.Name = "lsf"
	d := custom(t, cfg)
	if got := d.IDs(lsf, &batch.Job{Count: 2}); !slices.Equal(got, []gat.JobID{"811[1]", "811[2]"}) {
		t.Errorf("IDs of LSF's output = %q, want two array tasks", got)
	}
	l, err := d.States("811[1]|EXIT|7|pilot|-\n811[2]|PEND||pilot|Job dependency\n")
	if err != nil {
		t.Fatal(err)
	}
	if st, _ := l.Find("811[1]"); st.State != gat.Failed || st.Exit != 7 {
		t.Errorf("status of the exited LSF job = %v, want failed with status 7", st)
	}
	if _, err := d.States("LSF is down. Please wait ...|||\n"); err == nil {
		t.Error("an LSF error message was accepted as a listing")
	}
}
