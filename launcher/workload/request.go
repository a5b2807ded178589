package workload

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Request is everything that the user asked for. It is saved in the state directory of each run.
// The request of a session for many jobs has only Machines.
type Request struct {
	Spec     FullSpec `json:"spec,omitzero"`
	Machines Machines `json:"machines,omitzero"`

	// DirInode is the inode number of Spec.Dir, or 0 if it is unknown. [Job.SaveRequest] sets it.
	DirInode uint64 `json:"dir_inode,omitempty"`
}

const (
	requestFile    = "spec.json"
	maxRequestSize = 1 << 30
)

// ErrNoSweep matches the error of [ReadSweep] for a run that is not a sweep.
var ErrNoSweep = errors.New("the run is not a sweep")

// Save writes the request to a state directory. Only the user can read the file, because arguments
// and variables may be secret.
func (r Request) Save(stateDir string) error {
	data, err := format.MarshalJSON(r)
	if err != nil {
		return err
	}
	// Replace the file in one step, because another command may be reading it.
	return disk.Replace(filepath.Join(stateDir, requestFile), data)
}

// SaveRequest saves the request of the job in the state directory of its run. Out is the absolute path of
// the output directory.
//
// For a sweep, Spec.Earlier is set, so that the saved Spec reruns the unfinished tasks. For other jobs,
// the values of environment variables are left out; a launcher that takes such a job over
// finds them with the run's keys. The OnEnd command is never saved here.
func (j *Job) SaveRequest(stateDir, run, out string) error {
	r := j.Request
	r.DirInode = project.InodeOf(r.Spec.Dir)

	if j.Sweep == nil {
		for _, kv := range r.Spec.Env {
			if name, _, hasValue := strings.Cut(kv, "="); hasValue {
				r.Spec.UnsavedEnv = append(r.Spec.UnsavedEnv, name)
			}
		}
		r.Spec.Env = variableNames(r.Spec.Env)
		return r.Save(stateDir)
	}
	r.Spec.Earlier = &Earlier{
		Run:      run,
		Sweep:    j.Sweep,
		Lists:    j.Lists,
		Out:      out,
		Umask:    j.Umask,
		HasOnEnd: j.HasOnEnd,
		Image:    j.imageID(),

		Withdrawn: j.Withdrawn,
	}
	return r.Save(stateDir)
}

// ReadRequest returns the saved request of a run. An unknown field is an error, because the job would
// otherwise run without an option that another version of Zorilla has saved.
func ReadRequest(run record.RunInfo) (Request, error) {
	path := filepath.Join(run.Path, requestFile)
	info, err := os.Stat(path)
	if err != nil {
		return Request{}, err
	}
	if info.Size() > maxRequestSize {
		return Request{}, fmt.Errorf("%s is too large: %d bytes", path, info.Size())
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return Request{}, err
	}
	return format.UnmarshalJSON[Request](data, true)
}

// ReadSweep returns the request that runs the unfinished tasks of a sweep.
// Its Spec has Earlier set.
func ReadSweep(run record.RunInfo) (Request, error) {
	r, err := ReadRequest(run)
	earlier := r.Spec.Earlier
	hasSweep := earlier != nil && earlier.Sweep != nil
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !hasSweep) {
		return Request{}, fmt.Errorf("run %s: %w", run.Run, ErrNoSweep)
	}
	if err == nil {
		err = earlier.Sweep.Check()
	}
	if err != nil {
		return Request{}, fmt.Errorf("read the saved sweep of run %s: %w", run.Run, err)
	}
	return r, nil
}

// variableNames returns the names in a list of K=V.
func variableNames(env []string) (names []string) {
	for _, kv := range env {
		name, _, _ := strings.Cut(kv, "=")
		names = append(names, name)
	}
	return names
}
