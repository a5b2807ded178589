package wire

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"time"
)

// The schedulers whose job scripts are known.
const (
	Slurm      = "slurm"
	PBS        = "pbs"
	GridEngine = "sge"
	LSF        = "lsf"
)

// Script says that a program is a job script, and what it expects of its scheduler. A number
// that is 0 was not asked for: schedulers set some variables only on request.
type Script struct {
	Scheduler  string `cbor:"1,keyasint"`           // one of the constants above
	Name       string `cbor:"2,keyasint"`           // of the job
	Path       string `cbor:"3,keyasint"`           // of the script, as the program's arguments have it
	SubmitHost string `cbor:"4,keyasint,omitempty"` // where the run was started

	Cores         int   `cbor:"5,keyasint,omitempty"` // of all processes together
	Processes     int   `cbor:"6,keyasint,omitempty"` // Slurm calls them tasks
	PerHost       bool  `cbor:"7,keyasint,omitempty"` // their number was given for each host
	ProcessCores  int   `cbor:"8,keyasint,omitempty"` // of each process
	ProcessGPUs   int   `cbor:"9,keyasint,omitempty"`
	MemoryPerCore int64 `cbor:"10,keyasint,omitempty"` // bytes
	Exclusive     bool  `cbor:"11,keyasint,omitempty"` // the worker has all that its pilot has

	// Hosts is how many workers a script has that asks for several hosts. The numbers above then
	// are those of each, and AllProcesses is the sum, if the script has named that.
	Hosts        int `cbor:"21,keyasint,omitempty"`
	AllProcesses int `cbor:"22,keyasint,omitempty"`

	// Stdout and Stderr are files that get a copy of what the script prints: paths below the worker's
	// directory, with the placeholders of sbatch, such as %j. With Join there is only Stdout.
	Stdout string `cbor:"12,keyasint,omitempty"`
	Stderr string `cbor:"13,keyasint,omitempty"`
	Join   bool   `cbor:"14,keyasint,omitempty"`
	Append bool   `cbor:"15,keyasint,omitempty"`

	// Dir is where the script starts: relative to Program.Dir, or an absolute path, which is
	// used on hosts that have it.
	Dir string `cbor:"16,keyasint,omitempty"`

	Warning Warning `cbor:"17,keyasint,omitzero"`
	Array   Array   `cbor:"18,keyasint,omitzero"`

	Defaults []string `cbor:"19,keyasint,omitempty"` // K=V, for variables that the site does not set
	Withheld []string `cbor:"20,keyasint,omitempty"` // names that are not taken from the user's terminal

	Submitted *Submitted `cbor:"30,keyasint,omitempty"`
}

// Submitted describes a job that was given to our own sbatch. Its paths are absolute ones of the machine
// that submits, and the job sees them at the worker too.
type Submitted struct {
	Number      int `cbor:"1,keyasint"`
	ArrayNumber int `cbor:"2,keyasint"` // Number, for a job that is no task of an array

	Root        string   `cbor:"3,keyasint"`           // shows the worker's directory
	From        string   `cbor:"4,keyasint"`           // where sbatch was called
	Environment string   `cbor:"5,keyasint,omitempty"` // of Python; it shows the job's packages, if it has any
	Inputs      []string `cbor:"6,keyasint,omitempty"` // each shows the directory that [InputName] names

	Link bool `cbor:"7,keyasint,omitempty"` // symbolic links may stand in for a mount namespace
}

// InputName is where one of [Submitted.Inputs] lies in the worker's directory.
func InputName(i int) string { return ".zorilla-input-" + strconv.Itoa(i) }

func (s *Submitted) validate() error {
	if s == nil {
		return nil
	}
	paths := append([]string{s.Root, s.From, cmp.Or(s.Environment, s.Root)}, s.Inputs...)
	for _, p := range paths {
		if !path.IsAbs(p) || p != path.Clean(p) || s.Root == "/" {
			return invalidf("path %.64q of a submitted job", p)
		}
	}
	return checkList("paths of a submitted job", paths, MaxArgs, MaxPath)
}

// Warning is a signal that a job script wants some time before it is ended.
type Warning struct {
	Signal string        `cbor:"1,keyasint,omitempty"` // such as "USR1"; empty means none
	Before time.Duration `cbor:"2,keyasint,omitempty"`
	Shell  bool          `cbor:"3,keyasint,omitempty"` // the script gets it, not the processes of srun
}

// Array describes the numbers of a job script's tasks; Count is 0 without any.
type Array struct {
	First int `cbor:"1,keyasint,omitempty"`
	Last  int `cbor:"2,keyasint,omitempty"`
	Step  int `cbor:"3,keyasint,omitempty"`
	Count int `cbor:"4,keyasint,omitempty"`
}

// MaxDefaults is how many bytes the Defaults of a script have together at most.
const MaxDefaults = MaxProgram / 4

// Validate reports the first field that is out of its limits. A nil script is valid.
func (s *Script) Validate() error {
	if s == nil {
		return nil
	}
	if !slices.Contains([]string{Slurm, PBS, GridEngine, LSF}, s.Scheduler) {
		return invalidf("job script for %.64q", s.Scheduler)
	}
	for _, n := range []int{s.Cores, s.Processes, s.ProcessCores, s.ProcessGPUs, s.Hosts, s.AllProcesses} {
		if n < 0 || n > MaxCores {
			return invalidf("job script with %d cores, processes or GPUs", n)
		}
	}
	for _, path := range []string{s.Stdout, s.Stderr} {
		if path != "" && !fs.ValidPath(path) {
			return invalidf("output file %.64q", path)
		}
	}
	return firstError(
		s.Submitted.validate(),
		checkList("names of a job script", []string{s.Name, s.SubmitHost, s.Warning.Signal}, 3, MaxName),
		checkList("paths of a job script", WordsIn("", []string{s.Path, s.Stdout, s.Stderr, s.Dir}), 4, MaxPath),
		checkList("variables of a job script", slices.Concat(s.Defaults, s.Withheld), MaxArgs, MaxText),
		checkTime("warning", s.Warning.Before))
}
