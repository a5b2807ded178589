package workload

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A Request is everything that the user asked for. The record in a run's output directory has it without secrets, and
// the run's state directory has all of it. The request of a session for many jobs has only Machines.
type Request struct {
	V int `json:"v"` // [stored.Request] in a saved request

	Spec     FullSpec `json:"spec,omitzero"`
	Machines Machines `json:"machines,omitzero"`

	// DirInode is the inode number of Spec.Dir, or 0 if it is unknown. [Job.SaveRequest] sets it.
	DirInode uint64 `json:"dir_inode,omitempty"`

	// Untrusted is set by [ReadRequest] if the request is not the user's own. Only the result of [Request.Distrust] may
	// run.
	Untrusted bool `json:"-"`
}

const (
	requestFile = "spec.json" // in the state directory
)

// ErrNoSweep matches the error of [ReadSweep] for a run that is not a sweep.
var ErrNoSweep = errors.New("the run is not a sweep")

// Save writes the request to a state directory. Only the user can read the file, because arguments
// and variables may be secret.
func (r Request) Save(stateDir string) error {
	data, err := r.encode()
	if err != nil {
		return err
	}
	// Replace the file in one step, because another command may be reading it.
	return disk.Replace(filepath.Join(stateDir, requestFile), data)
}

func (r Request) encode() ([]byte, error) {
	r.V = stored.Request
	return format.MarshalJSON(r)
}

// SaveRequest saves the request of the job in the state directory of its run. Out is the absolute path of
// the output directory.
func (j *Job) SaveRequest(stateDir, run, out string) error {
	return j.savedRequest(run, out).Save(stateDir)
}

// RecordRequest writes the request of the job to the record in its output directory. It reports whether a rerun can do
// without the request in the state directory; see [record.Dir.MarkRecorded].
func (j *Job) RecordRequest(run *record.Dir, out *record.Out) (suffices bool, err error) {
	public, hadSecrets := j.savedRequest(run.Name, out.Path).public()
	data, err := public.encode()
	if err != nil {
		return false, err
	}
	if err := run.SealRequest(out, bytes.TrimSpace(data)); err != nil {
		return false, err
	}

	_, defaultName := record.SplitOut(out.Path)
	return defaultName != "" && !hadSecrets && !j.HasOnEnd, nil
}

// savedRequest returns the request of the job as it is saved.
//
// For a sweep, Spec.Earlier is set, so that the saved Spec reruns the unfinished tasks. For other jobs,
// the values of environment variables are left out, also in the command; a launcher that takes such a job over
// finds them with the run's keys. The OnEnd command is never saved here.
func (j *Job) savedRequest(run, out string) Request {
	r := j.Request
	r.DirInode = project.InodeOf(r.Spec.Dir)

	if j.Sweep == nil {
		r.Spec.omitEnv()
		r.Spec.maskCommand(record.MaskSecrets)
		return r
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
	return r
}

// ReadRequest returns the saved request of a run.
func ReadRequest(run record.RunInfo) (Request, error) {
	if run.Archived {
		return readRecorded(run)
	}

	path := filepath.Join(run.Path, requestFile)
	info, err := os.Stat(path)
	if err != nil {
		return Request{}, err
	}
	if info.Size() > record.MaxRequestSize {
		return Request{}, fmt.Errorf("%s is too large: %d bytes", path, info.Size())
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return Request{}, err
	}
	return decodeRequest(data)
}

// readRecorded returns the request in the record of a run's output directory.
func readRecorded(run record.RunInfo) (Request, error) {
	data, isOwn, err := run.SealedRequest()
	if errors.Is(err, fs.ErrNotExist) {
		return Request{}, &NoRequestError{Run: run.Run, Version: run.Version}
	}
	if err != nil {
		return Request{}, err
	}

	r, err := decodeRequest(data)
	r.Untrusted = !isOwn
	if earlier := r.Spec.Earlier; earlier != nil {
		earlier.Run = run.Run
	}
	return r, err
}

// A NoRequestError reports that neither the record of a run nor the state directory has its request.
type NoRequestError struct{ Run, Version string }

func (e *NoRequestError) Error() string {
	return fmt.Sprintf("the record has no %s, and your state directory does not know the run; it was made by zorilla %s",
		record.RecordPath(e.Run, record.RequestName), cmp.Or(e.Version, "of an unknown version"))
}

// decodeRequest decodes a saved request. An unknown field is an error, because the job would otherwise run without an
// option that another version of Zorilla has saved.
func decodeRequest(data []byte) (Request, error) {
	data, err := migrate.Request(data)
	if err != nil {
		return Request{}, err
	}

	r, err := format.UnmarshalJSON[Request](data, true)
	if r.V > stored.Request {
		return Request{}, hint.Errorf(fmt.Errorf("the request has the unknown format %d", r.V), "upgrade zorilla")
	}
	return r, err
}

// ReadSweep returns the request that runs the unfinished tasks of a sweep. Its Spec has Earlier set.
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

// ReadTasks returns the tasks of a sweep, for display. If no request was stored, they are those of the sweep's table.
func ReadTasks(run record.RunInfo) (*tasks.Sweep, error) {
	r, err := ReadSweep(run)
	if err == nil {
		return r.Spec.Earlier.Sweep, nil
	}
	if _, isMissing := errors.AsType[*NoRequestError](err); !isMissing {
		return nil, err
	}

	table, tableErr := migrate.ReadTaskValues(run.Out)
	if tableErr != nil {
		return nil, errors.Join(err, tableErr)
	}
	sweep := new(tasks.Sweep)
	for i, name := range table.Names {
		sweep.Params = append(sweep.Params, tasks.Param{Name: name, Values: table.Values[i], Joined: i > 0})
	}
	if len(sweep.Params) == 0 {
		sweep.Numbers = table.Numbers
	}
	return sweep, sweep.Check()
}

// variableNames returns the names in a list of K=V.
func variableNames(env []string) (names []string) {
	for _, kv := range env {
		name, _, _ := strings.Cut(kv, "=")
		names = append(names, name)
	}
	return names
}
