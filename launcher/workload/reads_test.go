package workload_test

import (
	"io"
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// specWithIgnoredData returns the Spec of a shell script in a project that ignores the file data.txt.
func specWithIgnoredData(t *testing.T, script string) workload.Spec {
	t.Helper()
	skip.UnlessShell(t)
	dir := project.Real(t.TempDir())
	err := os.CopyFS(dir, fstest.MapFS{
		".gitignore": {Data: []byte("data.txt\n")},
		"data.txt":   {Data: []byte("1\n")},
		"a.sh":       {Data: []byte(script + "\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	return workload.Spec{Dir: dir, Command: []string{"sh", "a.sh"}, Packages: "none"}
}

func TestStrangersGetNothingAdded(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*workload.Spec)
		isSent bool
	}{
		"own sites": {func(*workload.Spec) {}, true},
		"sandbox":   {func(s *workload.Spec) { s.Sandbox = true }, false},
		"guests":    {func(s *workload.Spec) { s.TrustGuests = true }, false},
	} {
		spec := specWithIgnoredData(t, "cat data.txt")
		c.change(&spec)
		job := resolve(t, spec, localTarget())
		err := job.Project.Scan()
		if err != nil {
			t.Fatal(err)
		}
		got := job.Project.Contents.Sends("data.txt")
		if got != c.isSent {
			t.Errorf("%s: the ignored file is sent: %v, want %v", name, got, c.isSent)
		}
	}
}

// The pipe may belong to a loop around the run, so only a single worker that reads all of it may consume it.
func TestPipeIsConsumedOnlyByItsReader(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux can copy a pipe")
	}
	const data = "a\nb\n"
	for _, c := range []struct {
		script     string
		workers    int
		sent, left string
	}{
		{"wc -l", 1, data, ""},
		{"if f; then cat; fi", 2, "", data},
		{"head -n 1", 1, data, data},
		{"if f; then cat; fi", 1, data, data},
		{"hostname", 1, "", data},
		{"echo $SLURM_CPUS_PER_TASK; wc -l", 1, data, ""},
	} {
		spec := specWithIgnoredData(t, c.script)
		spec.Workers = c.workers
		job := resolve(t, spec, localTarget())

		pipe := closedPipe(t, data)
		opened, err := job.OpenStdin("", pipe)
		if err != nil {
			t.Fatal(err)
		}

		var sent []byte
		if job.StdinFrom != nil {
			sent, _ = io.ReadAll(job.StdinFrom) // an error leaves data missing
		}
		if opened != nil {
			opened.Close()
		}
		left, _ := io.ReadAll(pipe) // likewise
		if string(sent) != c.sent || string(left) != c.left {
			t.Errorf("%d workers of %q get %q and leave %q, want %q and %q", c.workers, c.script, sent, left, c.sent, c.left)
		}
	}
}

// closedPipe returns a pipe with some data whose writer has ended.
func closedPipe(t *testing.T, data string) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	defer w.Close()

	_, err = w.WriteString(data)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// A site that joins the session later must not get a secret that a worker on this machine needs.
func TestSecretVariableStaysOnThisMachine(t *testing.T) {
	t.Setenv("API_TOKEN", "sesame")
	target := localTarget()
	target.Session = "default"
	target.MoreSites = true
	job := resolve(t, specWithIgnoredData(t, "echo $API_TOKEN"), target)
	if !slices.Contains(job.Env, "API_TOKEN=sesame") || job.AllowsSite("later") {
		t.Errorf("the job has the variables %q and the sites %q, want the token and only the local site", job.Env, job.Sites)
	}
}
