package workload_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestFeaturesOfLocalSystems(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte("#!/bin/sh\n#SBATCH -c 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", t.TempDir())
	here := software.Site{Name: "here", Local: true}
	lab := software.Site{Name: "lab"}
	both := []string{"darwin", "windows"}
	windows := []string{"windows"}

	for name, c := range map[string]struct {
		change    func(*workload.FullSpec)
		refusedOn []string
	}{
		"plain":   {func(*workload.FullSpec) {}, nil},
		"sandbox": {func(s *workload.FullSpec) { s.Sandbox = true }, both},
		"image":   {func(s *workload.FullSpec) { s.Image = "docker://debian" }, both},
		"network": {func(s *workload.FullSpec) { s.Network = wire.NetworkJob }, both},
		"script":  {func(s *workload.FullSpec) { s.Command = []string{"job.sh"} }, windows},
		"pool":    {func(s *workload.FullSpec) { s.Pool = new(workload.Pool) }, windows},
		"with":    {func(s *workload.FullSpec) { s.With = []string{"r-base"} }, windows},
		"once": {func(s *workload.FullSpec) {
			s.Workers = 2
			s.Once = true
		}, windows},
		"line": {func(s *workload.FullSpec) { s.Command = []string{"a | b"} }, windows},
	} {
		spec := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"true"}}}
		c.change(&spec)
		for _, system := range []string{"linux", "darwin", "windows"} {
			_, err := workload.Resolve(spec, workload.Target{System: system, PackageSites: []software.Site{here}})
			if _, refused := errors.AsType[*workload.SystemError](err); refused != slices.Contains(c.refusedOn, system) {
				t.Errorf("%s on %s: got the error %v, want a refusal only on %v", name, system, err, c.refusedOn)
			}
		}
	}

	spec := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"job.sh"}}}
	job, err := workload.Resolve(spec, workload.Target{System: "windows", Remote: true, PackageSites: []software.Site{here, lab}})
	if err != nil || job.AllowsSite("here") || !job.AllowsSite("lab") {
		t.Errorf("with a remote site: got %+v, %v; want a job for that site only", job, err)
	}
}
