package workload_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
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

func TestVariablesOfSbatchForAnotherMachine(t *testing.T) {
	skip.UnlessShell(t)
	dir := newProject(t)
	script := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho $STEPS $DBPASS\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	batch := &workload.Batch{Script: jobscript.Script{Script: wire.Script{Submitted: &wire.Submitted{Root: dir}}}}
	spec := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"sh", script}}, Batch: batch}
	spec.Inputs = []workload.Input{{Src: script, Dst: "script"}}
	target := localTarget()
	target.Remote = true

	batch.Environ = []string{"STEPS=1000", "UNUSED=7", "OTHER_TOKEN=hunter2"}
	if env := resolveFull(t, spec, target).Env; !slices.Equal(env, []string{"STEPS=1000"}) {
		t.Errorf("the job has the variables %q, want only STEPS", env)
	}

	batch.Environ = append(batch.Environ, "DBPASS=hunter2")
	if _, err := workload.Resolve(spec, target); err == nil {
		t.Error("a job that reads a credential is accepted")
	}

	target.Setups = []workload.Setup{{Lines: []string{"export DBPASS"}, IsRemote: true}}
	if env := resolveFull(t, spec, target).Env; !slices.Equal(env, []string{"STEPS=1000"}) {
		t.Errorf("with the site's own credential, the job has the variables %q, want only STEPS", env)
	}
}
