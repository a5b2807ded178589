package wire

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"time"
)

// The schedulers whose job scripts are supported.
const (
	Slurm      = "slurm"
	PBS        = "pbs"
	GridEngine = "sge"
	LSF        = "lsf"
)

// Script marks a program as a job script, and describes what it requests from its scheduler. A number that
// is 0 was not requested. That matters because schedulers set some variables only on request.
type Script struct {
	Scheduler  string `cbor:"1,keyasint"`           // the scheduler that the script is written for: Slurm, PBS, GridEngine or LSF
	Name       string `cbor:"2,keyasint"`           // job name
	Path       string `cbor:"3,keyasint"`           // path of the script, as it appears in the program's arguments
	SubmitHost string `cbor:"4,keyasint,omitempty"` // host on which the run was started

	Cores         int   `cbor:"5,keyasint,omitempty"` // number of cores over all processes
	Processes     int   `cbor:"6,keyasint,omitempty"` // number of processes; Slurm calls them tasks
	PerHost       bool  `cbor:"7,keyasint,omitempty"` // the number of processes was given per host
	ProcessCores  int   `cbor:"8,keyasint,omitempty"` // cores per process
	ProcessGPUs   int   `cbor:"9,keyasint,omitempty"`
	MemoryPerCore int64 `cbor:"10,keyasint,omitempty"` // bytes
	Exclusive     bool  `cbor:"11,keyasint,omitempty"` // the worker gets all resources of its pilot

	// Hosts is the number of workers of a script that requests several hosts. Cores and Processes are then
	// per worker. AllProcesses is the total number of processes, if the script specifies it.
	Hosts        int `cbor:"21,keyasint,omitempty"`
	AllProcesses int `cbor:"22,keyasint,omitempty"`

	// Stdout and Stderr name files that receive a copy of the script's output. They are relative to the
	// worker's directory and may contain sbatch placeholders such as %j. If Join is set, only Stdout is
	// used.
	Stdout string `cbor:"12,keyasint,omitempty"`
	Stderr string `cbor:"13,keyasint,omitempty"`
	Join   bool   `cbor:"14,keyasint,omitempty"`
	Append bool   `cbor:"15,keyasint,omitempty"`

	// Dir is the directory in which the script starts. It is either relative to Program.Dir, or an
	// absolute path that is used on the hosts where it exists.
	Dir string `cbor:"16,keyasint,omitempty"`

	Warning Warning `cbor:"17,keyasint,omitzero"`
	Array   Array   `cbor:"18,keyasint,omitzero"`

	Defaults []string `cbor:"19,keyasint,omitempty"` // K=V, for variables that the site does not set
	Withheld []string `cbor:"20,keyasint,omitempty"` // variables that are not copied from the user's environment

	// Binds lists the mounts that the script requests for its image, in the form that [ParseBind] accepts. They
	// are not among the job's own binds, because a script must not open a sandbox.
	Binds []string `cbor:"23,keyasint,omitempty"`

	Submitted *Submitted `cbor:"30,keyasint,omitempty"`
}

// Submitted describes a job submitted through Zorilla's own sbatch. Its paths are absolute paths on the
// submitting machine, and the job sees the same paths on the worker.
type Submitted struct {
	Number      int `cbor:"1,keyasint"`
	ArrayNumber int `cbor:"2,keyasint"` // job number of the job array that the job belongs to; equal to the Number field if the job is not an array task

	Root        string   `cbor:"3,keyasint"`           // path at which the worker's directory appears
	From        string   `cbor:"4,keyasint"`           // directory in which sbatch was called
	Environment string   `cbor:"5,keyasint,omitempty"` // path of the Python environment, at which the job's packages appear, if any
	Inputs      []string `cbor:"6,keyasint,omitempty"` // paths at which the directories named by [InputName] appear

	Link bool `cbor:"7,keyasint,omitempty"` // symbolic links may be used instead of a mount namespace
}

// InputName returns the name of element i of [Submitted.Inputs] in the worker's directory.
func InputName(i int) string { return ".zorilla-input-" + strconv.Itoa(i) }

func (s *Submitted) validate() error {
	if s == nil {
		return nil
	}
	paths := append([]string{s.Root, s.From, cmp.Or(s.Environment, s.Root)}, s.Inputs...)
	for _, p := range paths {
		if !path.IsAbs(p) || p != path.Clean(p) || s.Root == "/" {
			return invalidf("submitted job has invalid path %.64q", p)
		}
	}
	return checkList("paths of a submitted job", paths, MaxArgs, MaxPath)
}

// Warning is a signal that a job script requests a given time before it is terminated.
type Warning struct {
	Signal string        `cbor:"1,keyasint,omitempty"` // such as "USR1"; empty means none
	Before time.Duration `cbor:"2,keyasint,omitempty"`
	Shell  bool          `cbor:"3,keyasint,omitempty"` // send the signal to the script instead of srun's processes
}

// Array describes the task numbers of a job array. Count is 0 if the script is not an array.
type Array struct {
	First int `cbor:"1,keyasint,omitempty"`
	Last  int `cbor:"2,keyasint,omitempty"`
	Step  int `cbor:"3,keyasint,omitempty"`
	Count int `cbor:"4,keyasint,omitempty"`
}

// MaxDefaults is the maximum total size of a script's Defaults, in bytes.
const MaxDefaults = MaxProgram / 4

// Validate reports the first field that is out of its limits. A nil script is valid.
func (s *Script) Validate() error {
	if s == nil {
		return nil
	}
	if !slices.Contains([]string{Slurm, PBS, GridEngine, LSF}, s.Scheduler) {
		return invalidf("job script is for unknown scheduler %.64q", s.Scheduler)
	}
	for _, n := range []int{s.Cores, s.Processes, s.ProcessCores, s.ProcessGPUs, s.Hosts, s.AllProcesses} {
		if n < 0 || n > MaxCores {
			return invalidf("job script's number of cores, processes, GPUs or hosts is out of range: %d", n)
		}
	}
	for _, path := range []string{s.Stdout, s.Stderr} {
		if path != "" && !fs.ValidPath(path) {
			return invalidf("job script has invalid output path %.64q", path)
		}
	}

	return firstError(
		s.Submitted.validate(),
		checkList("names of a job script", []string{s.Name, s.SubmitHost, s.Warning.Signal}, 3, MaxName),
		checkList("paths of a job script", ExpandDirMarks("", []string{s.Path, s.Stdout, s.Stderr, s.Dir}), 4, MaxPath),
		checkList("variables of a job script", slices.Concat(s.Defaults, s.Withheld), MaxArgs, MaxText),
		checkList("mounts of a job script", s.Binds, MaxBinds, 2*MaxPath),
		checkTime("time of the warning signal", s.Warning.Before))
}
