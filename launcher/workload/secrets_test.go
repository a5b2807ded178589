package workload_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// specWithDotenv returns the Spec of a command in a project that has a .env, and scripts that do or do not read it.
func specWithDotenv(t *testing.T, command ...string) workload.FullSpec {
	t.Helper()
	skip.UnlessShell(t)
	dir := project.Real(t.TempDir())
	err := os.CopyFS(dir, fstest.MapFS{
		".env":       {Data: []byte("STEPS=1000\n")},
		"reads.sh":   {Data: []byte(". ./.env\n")},
		"other.sh":   {Data: []byte("true\n")},
		"lib.py":     {Data: []byte("open('.env')\n")},
		"uses.py":    {Data: []byte("import lib\n")},
		"sites.toml": {},
		"after.py":   {Data: []byte("SITES = 'sites.toml'\nif __name__ == '__main__':\n    open('.env')\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	return workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: command, Packages: "none"}}
}

// A Go program can add a remote site to a local session while a job runs.
func TestSecretsStayAwayFromLaterSites(t *testing.T) {
	target := localTarget()
	target.MoreSites = true

	for script, wantSecret := range map[string]bool{"reads.sh": true, "other.sh": false} {
		job := resolveFull(t, specWithDotenv(t, "sh", script), target)
		if err := job.Project.Scan(); err != nil {
			t.Fatal(err)
		}
		if got := job.Project.Contents.Sends(".env"); got != wantSecret {
			t.Errorf("%s: gets .env: %v, want %v", script, got, wantSecret)
		}
		if got := job.AllowsSite("later"); got == wantSecret || !job.AllowsSite("local") {
			t.Errorf("%s: the job has the sites %q", script, job.Sites)
		}
	}
}

// Workers run the main script of a pool, except for the part under its guard.
func TestPoolThatReadsSecret(t *testing.T) {
	target := localTarget()
	target.Remote = true

	for main, wantRefusal := range map[string]bool{"uses.py": true, "after.py": false} {
		spec := specWithDotenv(t, "sh", "other.sh")
		spec.Pool = &workload.Pool{Python: "python3", Main: filepath.Join(spec.Dir, main)}
		err := resolveFull(t, spec, target).Project.CheckSecrets()
		if _, got := errors.AsType[*project.MissingSecretError](err); got != wantRefusal {
			t.Errorf("%s: got the error %v, want a refusal: %v", main, err, wantRefusal)
		}
	}
}
