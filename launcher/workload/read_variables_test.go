package workload_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// The command in another user's record must not select variables of this user.
func TestForeignCommandGetsNoExportedVariable(t *testing.T) {
	skip.UnlessShell(t)
	t.Setenv("STEPS", "1000")
	dir := newProject(t)
	for _, isForeign := range []bool{false, true} {
		spec := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"sh", "-c", "echo $STEPS"}}}
		spec.Foreign = isForeign
		isSent := slices.Contains(resolveFull(t, spec, localTarget()).Env, "STEPS=1000")
		if isSent == isForeign {
			t.Errorf("the variable is sent: %v, and the command is foreign: %v", isSent, isForeign)
		}
	}
}

// An image inherits no variables, so a job script in it must get a credential that it reads, or be refused.
func TestScriptInImageReadsCredential(t *testing.T) {
	t.Setenv("DBPASS", "hunter2")
	dir := imageProject(t)
	if err := os.WriteFile(filepath.Join(dir, "db.slurm"), []byte("#!/bin/sh\n#SBATCH -c 1\necho $DBPASS\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	spec := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"db.slurm"}}}
	spec.Image = "image.tar"

	target := localTarget()
	if env := resolveFull(t, spec, target).Env; !slices.Contains(env, "DBPASS=hunter2") {
		t.Errorf("on this machine the job has the variables %q, want DBPASS", env)
	}
	target.Remote = true
	if _, err := workload.Resolve(spec, target); err == nil {
		t.Error("the job is accepted for another machine")
	}
}
