package workload

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// addFallbacks adds the layers that supply Java, Apptainer, programs and shared libraries to hosts that lack them.
func (r *resolver) addFallbacks() error {
	j := r.job
	if r.image.Kind == wire.ImageMachine {
		return r.addQEMU()
	}
	if r.hasImage() || len(r.calls) == 0 {
		return nil
	}

	var inputPrograms []string
	if !r.target.SamePath {
		inputPrograms = putInputsOnPath(j, r.calls)
	}
	if r.spec.Packages == software.None {
		return nil
	}

	query := software.FallbackOptions{
		Calls:       r.calls,
		Runtime:     j.Runtime,
		Dir:         r.calls[0].Dirs[0],
		LibraryPath: os.Getenv("LD_LIBRARY_PATH"),
		WorkerPath:  j.workerPath,
		Local:       r.target.SamePath,
		Warn:        func(text string) { j.Warnings = append(j.Warnings, text) },
		Scripts:     j.Scripts.Run,
		Typed:       j.Name,

		InputPrograms: inputPrograms,
	}

	if j.Project != nil {
		query.Root = j.Project.Root
	}
	leavesMachine := j.Project != nil && r.target.Remote && r.spec.Batch == nil
	if leavesMachine {
		query.Executables = j.Project.Executables(j.localInputs())
	}
	if !r.spec.Build {
		query.Untrusted = r.boundary
	}

	env := j.Env
	if j.Untrusted {
		env = r.spec.userEnv()
	}
	for _, kv := range env {
		if value, ok := strings.CutPrefix(kv, "LD_LIBRARY_PATH="); ok {
			query.LibraryPath = value
		}
	}

	fallbacks, err := software.FindFallbacks(query)
	if err != nil {
		return fmt.Errorf("packages: %w", err)
	}
	if len(fallbacks) > 0 {
		j.Packages = slices.Concat(j.Packages, fallbacks)
	}
	if leavesMachine {
		warnOfLibraries(j, r.calls, query.LibraryPath, query.Executables)
	}
	return nil
}

// localInputs returns the paths of the job's additional inputs that are on this machine.
func (j *Job) localInputs() (paths []string) {
	for _, in := range j.Inputs {
		if path, err := filepath.Abs(j.Path(in.Src)); err == nil && !in.IsRemote() {
			paths = append(paths, path)
		}
	}
	return paths
}

// addQEMU adds the layer that supplies QEMU to hosts that lack it.
func (r *resolver) addQEMU() error {
	layer, err := software.QEMUFallback("")
	if err != nil {
		return fmt.Errorf("packages: %w", err)
	}
	r.job.Packages = append(slices.Clip(r.job.Packages), layer)
	return nil
}

// workerPath returns the slash-separated path in a worker's directory of the local file at the absolute path
// file. It reports false if the file is outside everything that is sent.
func (j *Job) workerPath(file string) (string, bool) {
	var sent []staging.Input
	if j.Project != nil {
		sent = j.Project.Inputs()
	} else if j.Runtime != "command" {
		sent = []staging.Input{{Src: j.Path(j.App), Dst: filepath.Base(j.App)}}
	}
	for _, in := range j.Inputs {
		if !in.IsRemote() {
			sent = append(sent, staging.Input{Src: j.Path(in.Src), Dst: cmp.Or(in.Dst, filepath.Base(in.Src))})
		}
	}

	// Try the name that the command uses before the target of a symbolic link.
	for _, name := range []string{filepath.Join(project.Real(filepath.Dir(file)), filepath.Base(file)), project.Real(file)} {
		for _, in := range slices.Backward(sent) {
			src, _ := filepath.Abs(in.Src)
			if rel, ok := disk.RelInside(project.Real(src), name); ok {
				return path.Join(filepath.ToSlash(in.Dst), filepath.ToSlash(rel)), true
			}
		}
	}
	return "", false
}
