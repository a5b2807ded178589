package workload_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// newProject returns a directory with some files. It is not the current directory, and its name contains
// glob characters.
func newProject(t *testing.T) string {
	t.Helper()
	skip.UnlessShell(t)
	dir := filepath.Join(t.TempDir(), "[a]*")
	for name, text := range map[string]string{
		"app.sh":     "#!/bin/sh\n",
		"job.slurm":  "#!/bin/sh\n#SBATCH --gpus=2\n#SBATCH --requeue\n#SBATCH --mem=1G\n",
		"data/a.csv": "",
		"data/b.csv": "",
		"list":       "x\ny\n",
	} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func resolve(t *testing.T, spec workload.Spec, target workload.Target) *workload.Job {
	t.Helper()
	return resolveFull(t, workload.FullSpec{Spec: spec}, target)
}

func resolveFull(t *testing.T, spec workload.FullSpec, target workload.Target) *workload.Job {
	t.Helper()
	job, err := workload.Resolve(spec, target)
	if err != nil {
		t.Fatalf("Resolve(%+v): %v", spec, err)
	}
	return job
}

// sameJob compares two jobs, ignoring the requests that they were resolved from.
var sameJob = cmp.Options{
	cmpopts.IgnoreFields(workload.Job{}, "Request"),
	cmp.Exporter(func(reflect.Type) bool { return true }),
}

// Every field of a Spec must change the job. A new field needs a sample here.
func TestResolveUsesEveryField(t *testing.T) {
	dir := newProject(t)
	spec := workload.Spec{
		Dir:         filepath.Join(dir, "data"),
		Command:     []string{"false"},
		Runtime:     "command",
		Workers:     3,
		Min:         1,
		Once:        true,
		Resources:   sites.Resources{Cores: 2, GPUs: 1, GPUModel: "a100", Disk: 1},
		Array:       []string{"3"},
		Each:        []string{"@list"},
		Table:       "list",
		Grid:        []string{"x=1"},
		Jobs:        1,
		MaxFails:    1,
		PackLogs:    true,
		Retries:     1,
		JobOptions:  workload.JobOptions{OnFailure: "cancel", GangWait: time.Second, Network: wire.NetworkJob, ReversePorts: []uint16{80}, Unlisted: true},
		Project:     workload.NoProject,
		Inputs:      []workload.Input{{Src: "list"}},
		Stdin:       "list",
		Packages:    "none",
		With:        []string{"lua"},
		Build:       true,
		Image:       "lab:/tools.sif",
		Guests:      true,
		TrustGuests: true,
		Out:         "out",
		Name:        "first-try",
		OnEnd:       "true",
		CommandLine: []string{"name"},
	}
	samples := workload.FullSpec{
		Spec:    spec,
		Umask:   0o77,
		Earlier: &workload.Earlier{Run: "run", Sweep: &tasks.Sweep{Numbers: []int{1}}},
		Batch:   &workload.Batch{Script: jobscript.Script{Script: wire.Script{Submitted: &wire.Submitted{Root: dir}}}},
		Pool:    &workload.Pool{Python: "python3"},
	}
	samples.WorkerOptions = controltest.Filled[wire.WorkerOptions]("A=b")
	for _, field := range reflect.VisibleFields(reflect.TypeOf(samples)) {
		base := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"true"}, Workers: 2}}
		if len(field.Index) > 2 {
			continue // a field of Resources, WorkerOptions or JobOptions, which are copied whole
		}
		switch field.Name {
		case "Spec": // its fields follow
			continue
		case "View": // View is only saved, and does not affect the job
			continue
		case "Repeats", "Omitted", "Foreign", "UnsavedStdin": // they are read from the request; see rerun_single.txt of the command
			continue
		case "RerunFlags": // only the command reads them; see rerun_inherited.txt
			continue
		case "AsData": // it only prevents an error; see table_forms.txt
			continue
		case "ScriptImage": // see TestScriptImageIsNotTheUsers
			continue
		case "WorkerOptions":
			base.Image = samples.Image
			base.Memory = samples.MaxMemory
		case "Array", "Each", "Table", "Grid":
			base.Workers = 0
		case "Jobs", "MaxFails", "PackLogs":
			base.Workers = 0
			base.Array = []string{"1-2"}
		}
		changed := base
		reflect.ValueOf(&changed).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(samples).FieldByIndex(field.Index))
		if cmp.Equal(resolveFull(t, base, workload.Target{}), resolveFull(t, changed, workload.Target{Packages: new(workload.PackageCache)}), sameJob) {
			t.Errorf("Spec.%s has no effect on the job, or no sample in this test", field.Name)
		}
	}
}

// A request is saved without loss, in a file that only the user can read.
func TestRequestIsExact(t *testing.T) {
	dir := t.TempDir()
	want := controltest.Filled[workload.Request](controltest.Awkward)
	want.Spec.Batch.Script.Directives = nil // sbatch evaluates the directives and does not pass them on
	want.Untrusted = false
	if err := want.Save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := workload.ReadRequest(record.RunInfo{Path: dir})
	if d := cmp.Diff(want, got); err != nil || d != "" {
		t.Errorf("ReadRequest: %v (-want +got):\n%s", err, d)
	}
	info, err := os.Stat(filepath.Join(dir, "spec.json"))
	if err != nil || (runtime.GOOS != "windows" && info.Mode().Perm() != 0o600) {
		t.Errorf("the file is %v, %v; want mode 0600", info, err)
	}
}

// The first run, a rerun and a takeover have the same resources and worker options, including any field added later.
// They also have the same tasks, even if the files that a glob matched have been deleted.
func TestRerunAndTakeOverLoseNothing(t *testing.T) {
	dir := newProject(t)
	state := t.TempDir()
	spec := workload.FullSpec{Spec: workload.Spec{
		Dir:           dir,
		Command:       []string{"./app.sh"},
		Each:          []string{"data/*.csv"},
		Resources:     controltest.Filled[sites.Resources]("a100"),
		WorkerOptions: controltest.Filled[wire.WorkerOptions]("A=b"),
	}}
	spec.View.JSON = true
	spec.Entrypoint = nil // it needs an image
	target := workload.Target{Machines: workload.Machines{Dir: dir, Sites: []string{"lab"}, Settings: workload.Settings{Lease: time.Hour}}}
	first := resolveFull(t, spec, target)
	if err := errors.Join(first.SaveRequest(state, "run", "/out"), os.Remove(filepath.Join(dir, "data", "a.csv"))); err != nil {
		t.Fatal(err)
	}
	saved, err := workload.ReadSweep(record.RunInfo{Path: state})
	if err != nil {
		t.Fatal(err)
	}
	rerun := resolveFull(t, saved.Spec, workload.Target{Machines: saved.Machines})
	takenOver := *first
	// The first launcher does not save these fields with the job.
	takenOver.Sweep = nil
	takenOver.Request = workload.Request{}
	if err := takenOver.Restore(saved.Spec, workload.Target{Machines: saved.Machines}); err != nil {
		t.Fatal(err)
	}
	for name, job := range map[string]*workload.Job{"first run": first, "rerun": rerun, "take-over": &takenOver} {
		if d := cmp.Diff(spec.WorkerOptions, job.WorkerOptions) + cmp.Diff(spec.Resources, job.Resources); d != "" {
			t.Errorf("%s: options of the workers (-want +got):\n%s", name, d)
		}
		if d := cmp.Diff(workload.Request{Spec: spec, Machines: target.Machines}, job.Request); d != "" {
			t.Errorf("%s: request (-want +got):\n%s", name, d)
		}
		if got, want := job.Sweep.Params[0].Values, []string{"data/a.csv", "data/b.csv"}; !slices.Equal(got, want) {
			t.Errorf("%s: values %q, want %q", name, got, want)
		}
		if job != first && (job.EarlierRun != "run" || job.Out != "/out") {
			t.Errorf("%s: EarlierRun = %q, Out = %q; want run and /out", name, job.EarlierRun, job.Out)
		}
	}
}

func TestSecretsAreNotSaved(t *testing.T) {
	state := t.TempDir()
	spec := workload.Spec{Dir: newProject(t), Command: []string{"true"}, OnEnd: "notify secret", CommandLine: []string{"--env", "TOKEN=secret"}}
	spec.Env = []string{"TOKEN=secret"}
	if err := resolve(t, spec, workload.Target{}).SaveRequest(state, "run", "/out"); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(state, "spec.json"))
	if err != nil || bytes.Contains(data, []byte("secret")) {
		t.Errorf("spec.json = %s, %v; want no secrets in it", data, err)
	}
	if _, err := workload.ReadSweep(record.RunInfo{Path: state}); !errors.Is(err, workload.ErrNoSweep) {
		t.Errorf("ReadSweep: %v, want ErrNoSweep", err)
	}
}

// A zero field takes its value from the job script or the session. A field set to None does not.
func TestDefaults(t *testing.T) {
	dir := newProject(t)
	for _, tt := range []struct {
		program               string
		given                 int
		wantGPUs, wantRetries int
	}{
		{"./app.sh", 0, 4, 0},
		{"./app.sh", workload.None, 0, 0},
		{"job.slurm", 0, 2, 1},
		{"job.slurm", workload.None, 0, 0},
		{"job.slurm", 3, 3, 3},
	} {
		spec := workload.Spec{Dir: dir, Command: []string{tt.program}, Resources: sites.Resources{GPUs: tt.given}, Retries: tt.given}
		job := resolve(t, spec, workload.Target{Size: sites.Size{Resources: sites.Resources{GPUs: 4}}})
		if job.GPUs != tt.wantGPUs || job.Retries != tt.wantRetries {
			t.Errorf("%+v: got %d GPUs and %d retries", tt, job.GPUs, job.Retries)
		}
	}
}

// The standard input of a job script is relative to the directory in which the script starts.
func TestScriptStdin(t *testing.T) {
	dir := newProject(t)
	for directives, want := range map[string]string{
		"-i list":          "list",
		"-D data -i a.csv": "data/a.csv",
	} {
		text := "#!/bin/sh\n#SBATCH " + directives + "\n"
		if err := os.WriteFile(filepath.Join(dir, "stdin.slurm"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		job := resolve(t, workload.Spec{Dir: dir, Command: []string{"stdin.slurm"}}, workload.Target{})
		if job.Stdin != want {
			t.Errorf("%s: Stdin = %q, want %q", directives, job.Stdin, want)
		}
	}
}
