package workload_test

import (
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// Each field of a request is either taken from a foreign record, or named as a flag to repeat, or of no effect on the
// results. A new field must be added to one of these lists.
func TestDistrustCoversEachField(t *testing.T) {
	taken := []string{
		"Command", "Runtime", "Cores", "GPUs", "PerGPU", "GPUModel", "Memory", "Disk", "Walltime", "JVM", "MaxMemory", "Live",
		"Checkpoint", "Sandbox", "Entrypoint", "OnFailure", "GangWait", "Network", "Workers", "Min", "Once", "Array", "Each",
		"Table", "Grid", "Jobs", "MaxFails", "PackLogs", "AsData", "Retries", "Name", "UnsavedStdin", "Pool", "Foreign",
	}
	named := map[string]string{
		"Env": "env", "Outputs": "return", "AllowNetwork": "allow-network", "AllowShell": "allow-shell", "Binds": "bind",
		"ReversePorts": "share", "Project": "dir", "Inputs": "input", "Stdin": "stdin", "Packages": "packages", "With": "with",
		"Build": "build", "Image": "image", "Guests": "guests", "TrustGuests": "trust-guests", "OnEnd": "on-end",
	}
	dropped := []string{"Unlisted", "CommandLine", "Umask", "ScriptImage", "View", "RerunFlags", "Repeats", "Batch"}
	replaced := []string{"Dir", "Out", "Omitted", "Earlier"}

	dir := t.TempDir()
	out := filepath.Join(dir, "results")
	foreign := controltest.Filled[workload.Request](filepath.Join(t.TempDir(), "outside.sif"))
	foreign.Spec.Out = "elsewhere"
	got := foreign.Distrust(dir, out)

	for _, field := range reflect.VisibleFields(reflect.TypeFor[workload.FullSpec]()) {
		value := reflect.ValueOf(got.Spec).FieldByIndex(field.Index)
		hasFlag := func(o workload.Omission) bool { return o.Flag == named[field.Name] }
		switch {
		case field.Anonymous, slices.Contains(replaced, field.Name): // see below
		case slices.Contains(taken, field.Name):
			if want := reflect.ValueOf(foreign.Spec).FieldByIndex(field.Index); !reflect.DeepEqual(value.Interface(), want.Interface()) {
				t.Errorf("%s = %v, want %v", field.Name, value, want)
			}
		case !value.IsZero():
			t.Errorf("%s = %v, want nothing", field.Name, value)
		case !slices.Contains(dropped, field.Name) && !slices.ContainsFunc(got.Spec.Omitted, hasFlag):
			t.Errorf("%s is dropped, but no flag for it is in %v", field.Name, got.Spec.Omitted)
		}
	}

	if s := got.Spec; s.Dir != dir || s.Out != out || s.Earlier.Out != out {
		t.Errorf("the paths are %q, %q and %q; want %q and twice %q", s.Dir, s.Out, s.Earlier.Out, dir, out)
	}
	if !reflect.DeepEqual(got.Machines, workload.Machines{Dir: dir}) {
		t.Errorf("Machines = %+v, want only the directory", got.Machines)
	}
	for _, flag := range []string{"each", "table", "max-cost"} {
		if !slices.ContainsFunc(got.Spec.Omitted, func(o workload.Omission) bool { return o.Flag == flag }) {
			t.Errorf("--%s is not in %v", flag, got.Spec.Omitted)
		}
	}
}
