package tasks_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// The placeholders give the same arguments as those of GNU parallel.
func TestSameAsParallel(t *testing.T) {
	if os.Getenv(testbed.Env) != "" {
		testbed.Require(t, "parallel")
	}
	parallel := func(input string, args ...string) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), "parallel", append([]string{"--plain", "--will-cite"}, args...)...)
		cmd.Env = append(os.Environ(), "HOME="+t.TempDir(), "PARALLEL_SHELL=/bin/sh")
		cmd.Stdin = strings.NewReader(input)
		return cmd.Output()
	}
	if version, err := parallel("", "--version"); err != nil || !strings.HasPrefix(string(version), "GNU") {
		t.Skip("needs GNU parallel")
	}

	values := strings.Join([]string{
		"a", "a.fq", "a.fq.gz", "d/a.fq", "d.x/a", "d.x/e.y/a.b.c", "/a.fq", "/d/a", "./a.fq", "../a.fq", "d/../a.fq",
		".rc", "d/.rc", ".rc.bak", "a.", "a..", ".", "..", "/", "//", "//a", "d/", "d.x/", "d//a.fq", "d/e//", "d/.",
		"a b/c d.e f", "é/ü.ß", "it's.x", "$(id)/`id`.*", `a\b.c`, "-n.1", "{}.{/}", "0.10", "a;b>c.d", "s3://b/k.csv",
	}, "\n") + "\n"
	here := files{"list": values, "sheet.tsv": "n\tv\n1\t" + strings.ReplaceAll(strings.TrimSuffix(values, "\n"), "\n", "\n1\t") + "\n"}

	for _, c := range []struct {
		flags   tasks.Flags
		input   string
		options []string
		command string
	}{
		{tasks.Flags{Each: []string{"@list"}}, "list", nil, "{} {.} {/} {//} {/.} {#} {//}/x-{/.}.bam"},
		{tasks.Flags{Table: "sheet.tsv"}, "sheet.tsv", []string{"--header", ":", "--colsep", `\t`}, "{v} {v.} {v/} {v//} {v/.} {n}{v.}.bam"},
	} {
		s, err := tasks.Parse(c.flags, here.files())
		if err != nil {
			t.Fatal(err)
		}

		// A shell removes the quotes from the commands that parallel prints.
		script, err := parallel(here[c.input], append(c.options, "--dry-run", "--keep-order", "printf '%s|' "+c.command+"; echo")...)
		if err != nil {
			t.Fatal(err)
		}
		out, err := exec.CommandContext(t.Context(), "sh", "-c", string(script)).Output()
		want := strings.Split(strings.TrimSuffix(string(out), "|\n"), "|\n")
		if err != nil || len(want) != s.Count() {
			t.Fatalf("%s: got %d commands from parallel and the error %v, want %d:\n%s", c.command, len(want), err, s.Count(), script)
		}

		command := s.Command(strings.Fields(c.command))
		for i := range want {
			if got := strings.Join(command.Args(i), "|"); got != want[i] {
				t.Errorf("%s: got %s, but parallel gives %s", c.command, got, want[i])
			}
		}
	}
}
