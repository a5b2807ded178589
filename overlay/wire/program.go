package wire

import (
	"io/fs"
	"slices"
	"strings"
	"time"
)

// GracePeriod is the time between SIGTERM and SIGKILL for a task or worker that is stopped, or has reached its time
// limit. It is Slurm's default. A pilot that must leave sooner allows less.
const GracePeriod = 30 * time.Second

// Program describes what every worker of a job runs. None of its fields is ever interpolated into a shell
// command.
type Program struct {
	WorkerOptions

	Argv    []string `cbor:"1,keyasint"`            // the program (a manifest path or an absolute path) and its arguments
	Runtime string   `cbor:"3,keyasint,omitempty"`  // kind of runtime, such as "native" or "jvm"
	Java    uint32   `cbor:"4,keyasint,omitempty"`  // minimum Java release, such as 17
	Root    Digest   `cbor:"6,keyasint"`            // digest of the manifest of the job's files; zero means no files
	Holders []NodeID `cbor:"7,keyasint,omitempty"`  // nodes that have all the job's files; the original source is last
	Stdin   string   `cbor:"8,keyasint,omitempty"`  // path in the manifest; empty means no input
	GPUs    uint32   `cbor:"12,keyasint,omitempty"` // GPUs reserved for each worker
	Times   Digest   `cbor:"13,keyasint,omitzero"`  // digest of the files' modification times; zero means unknown

	// ArgumentsFile is the manifest path of a file with the arguments and environment variables that do not fit in
	// a message; see [Arguments]. Empty means none.
	ArgumentsFile string `cbor:"14,keyasint,omitempty"`

	// Table is the manifest path of the file with the tasks' arguments. If it is set, the job is a sweep:
	// workers run the program once for each task assigned to their pilot.
	Table string `cbor:"18,keyasint,omitempty"`
	// Packages lists the layers that hosts install before their first worker starts, in the order of
	// activation.
	Packages []Layer `cbor:"90,keyasint,omitempty"`
	// SearchPaths lists the user's own directories in the search paths of interpreters, in their order.
	SearchPaths []SearchDir `cbor:"91,keyasint,omitempty"`
	// Software lists the directories that a sandbox shows besides the host's own software. They come from the user's
	// command line and terminal, and never from the job's files.
	Software []SearchDir `cbor:"92,keyasint,omitempty"`
	// Untrusted is the directory of the job's project on the user's machine, or empty. The user's variables may name
	// directories in it, but a sandbox does not follow its symbolic links.
	Untrusted string `cbor:"93,keyasint,omitempty"`

	// Tasks with an index below ResumeBelow may have a checkpoint of an earlier run.
	ResumeBelow uint32 `cbor:"42,keyasint,omitempty"`

	// Network selects how the workers reach each other. Empty means that they get no addresses of other
	// workers.
	Network Network `cbor:"50,keyasint,omitempty"`

	ReversePorts *ReversePorts `cbor:"60,keyasint,omitempty"` // nil if no port of the launcher's machine is shared
	Once         *Once         `cbor:"61,keyasint,omitempty"` // nil if every worker runs the program

	// Channel connects the standard input of each worker to the launcher; see package pilot/access.
	Channel bool `cbor:"70,keyasint,omitempty"`
	// PipedStdin makes the standard input of the job's only worker a pipe that the launcher feeds; see [StreamStdin].
	PipedStdin bool `cbor:"71,keyasint,omitempty"`

	// Dir is the directory in which the program starts, relative to the worker's directory. Empty means
	// the worker's directory.
	Dir string `cbor:"16,keyasint,omitempty"`

	// ProjectPath is set if workers are to see their directory at the path of the user's project.
	ProjectPath *ProjectPath `cbor:"143,keyasint,omitempty"`

	// InPlace is set if the results will be put into the user's project.
	InPlace bool `cbor:"145,keyasint,omitempty"`

	// ReadOnly lists the manifest paths of which all workers on a host share one read-only copy.
	ReadOnly []string `cbor:"20,keyasint,omitempty"`

	// Swarm is the size threshold in bytes from which pilots fetch the job's files and packages from each
	// other, peer to peer. 0 means never.
	Swarm int64 `cbor:"30,keyasint,omitempty"`
	Size  int64 `cbor:"32,keyasint,omitempty"` // total size in bytes of the job's files

	// SiteInputs lists further inputs that are stored at sites. Workers get them in the same way as the
	// ReadOnly paths.
	SiteInputs []SiteInput `cbor:"31,keyasint,omitempty"`

	// SiteOut is set if the results go to a directory at a site.
	SiteOut *SiteOut `cbor:"130,keyasint,omitempty"`

	// Umask is the umask of the user's command, as a value of disk.Umask. Zero means the pilot's own.
	Umask uint16 `cbor:"80,keyasint,omitempty"`
	// ShellLine is set if Argv is "sh -c LINE" or "bash -c LINE", and the user has not chosen that shell. Workers then
	// use bash where they have it.
	ShellLine bool `cbor:"81,keyasint,omitempty"`
	// Implied is the number of words at the start of Argv that the user has not typed, such as the interpreter of a
	// script. An entry point gets them only if it runs its arguments as a command.
	Implied uint32 `cbor:"87,keyasint,omitempty"`
	// ImageDir is the working directory of the job's image, for pilots that themselves run in that image.
	ImageDir string `cbor:"88,keyasint,omitempty"`
	// UsesGit is set if the program seems to run git. A worker then warns if it has none.
	UsesGit bool `cbor:"140,keyasint,omitempty"`
	// UsesPythonPath is set if the program seems to read or set PYTHONPATH. A worker then adds nothing of its own to it.
	UsesPythonPath bool `cbor:"163,keyasint,omitempty"`
	// MayRenameDir is set if the program seems to rename a directory of its inputs, which overlayfs refuses.
	MayRenameDir bool `cbor:"144,keyasint,omitempty"`
	// Locale is the name of the locale that has the user's encoding. LocaleCategories has the categories with another
	// locale, such as LC_NUMERIC=de_DE.UTF-8.
	Locale           string   `cbor:"82,keyasint,omitempty"`
	LocaleCategories []string `cbor:"141,keyasint,omitempty"`
	// TimeZone is the user's time zone as a value of TZ, or empty if it is unknown.
	TimeZone string `cbor:"142,keyasint,omitempty"`
	// Stale names the variables whose values workers must not inherit from the terminal that has started their pilot,
	// because the job comes from another terminal.
	Stale []string `cbor:"146,keyasint,omitempty"`
	// Cores is the number of cores that the user has requested for each worker. Zero means one slot.
	Cores uint32 `cbor:"83,keyasint,omitempty"`
	// Ranks is the number of MPI processes that share the cores of one worker or task. Zero means that there are none.
	Ranks uint32 `cbor:"171,keyasint,omitempty"`
	// PerGPU is the number of workers that share one GPU, if each has a fraction of one. Otherwise it is zero.
	PerGPU int `cbor:"121,keyasint,omitempty"`
	// Memory is how many bytes a worker may use. Zero means the share of its slots.
	Memory int64 `cbor:"10,keyasint,omitempty"`
	// Walltime is how long a worker may run. Zero means no limit.
	Walltime time.Duration `cbor:"15,keyasint,omitempty"`

	// Script is set when the program is a job script.
	Script *Script `cbor:"21,keyasint,omitempty"`
}

// Network selects the network that the workers of a job use.
type Network string

// The networks.
const (
	NetworkHost Network = "host" // each worker uses its host's network
	NetworkJob  Network = "job"  // a private network for the job, carried by the overlay
	NetworkAuto Network = "auto" // NetworkHost if all workers are at one site, otherwise NetworkJob
)

// DirMark is a placeholder in an argument for the absolute path of the worker's directory. It is
// unambiguous because real arguments cannot contain NUL.
const DirMark = "\x00"

// ExpandDirMarks returns a copy of args with each [DirMark] replaced by dir.
func ExpandDirMarks(dir string, args []string) []string {
	out := make([]string, len(args))
	for i, a := range args {
		out[i] = strings.ReplaceAll(a, DirMark, dir)
	}
	return out
}

// Validate reports the first field that is out of its limits.
func (p *Program) Validate() error {
	if len(p.Argv) == 0 || p.Argv[0] == "" {
		return invalidf("program has no name")
	}
	if total := textSize(p.Argv) + p.textSize() + layersSize(p.Packages) + searchPathsSize(p.SearchPaths) + searchPathsSize(p.Software); total > MaxProgram {
		return invalidf("arguments and options of the program are too large: %d bytes", total)
	}

	invalid := func(path string) bool { return path != "" && (!fs.ValidPath(path) || len(path) > MaxPath) }
	if invalid(p.ArgumentsFile) {
		return invalidf("invalid path %.64q of the arguments file", p.ArgumentsFile)
	}
	if invalid(p.Table) {
		return invalidf("invalid path %.64q of the task table", p.Table)
	}
	if invalid(p.Stdin) {
		return invalidf("invalid path %.64q of the standard input", p.Stdin)
	}
	if invalid(p.Dir) {
		return invalidf("invalid start directory %.64q", p.Dir)
	}

	for _, at := range p.ReadOnly {
		if !ValidPath(at) {
			return invalidf("invalid path %.64q of a read-only input", at)
		}
	}
	if n := p.Network; !slices.Contains([]Network{"", NetworkHost, NetworkJob, NetworkAuto}, n) {
		return invalidf("unknown network %.64q", n)
	}
	if len(p.Holders) > MaxHolders {
		return invalidf("too many nodes listed as sources of the job's files: %d", len(p.Holders))
	}

	if p.Memory < 0 || p.Memory > MaxBytes {
		return invalidf("memory limit of %d bytes is out of range", p.Memory)
	}
	invalidRange := p.Memory == 0 || p.MaxMemory < p.Memory || p.MaxMemory > MaxBytes
	if p.MaxMemory != 0 && invalidRange {
		return invalidf("memory range from %d to %d bytes is invalid", p.Memory, p.MaxMemory)
	}
	if p.PerGPU < 0 || p.PerGPU > MaxPerGPU {
		return invalidf("number of workers on a GPU is out of range: %d", p.PerGPU)
	}
	if p.GPUs > MaxCores {
		return invalidf("too many GPUs: %d", p.GPUs)
	}
	if p.Cores > MaxCores {
		return invalidf("too many cores: %d", p.Cores)
	}
	if p.Java > maxJavaRelease {
		return invalidf("Java release %d is out of range", p.Java)
	}

	return firstError(
		p.validate(),
		p.Script.Validate(),
		p.ReversePorts.validate(),
		p.Once.validate(),
		p.SiteOut.validate(),
		p.ProjectPath.validate(),
		checkSiteInputs(p.SiteInputs),
		checkLayers(p.Packages),
		checkSearchPaths(p.SearchPaths),
		checkSearchPaths(p.Software),
		checkText("directory of the project", p.Untrusted, MaxPath),
		checkList("arguments", ExpandDirMarks("", p.Argv), MaxArgs, MaxText),
		checkList("read-only inputs", p.ReadOnly, MaxOutputs, MaxPath),
		checkText("standard input", p.Stdin, MaxPath),
		checkText("locale", p.Locale, MaxName),
		checkList("categories of the locale", p.LocaleCategories, maxLocaleCategories, MaxName),
		checkList("stale variables", p.Stale, MaxArgs, MaxText),
		checkText("time zone", p.TimeZone, MaxName),
		checkText("runtime", p.Runtime, 64),
		checkTime("wall time", p.Walltime))
}

// maxLocaleCategories is the number of categories in the GNU C library.
const maxLocaleCategories = 12

// Linux's limits on a program's arguments and environment, in bytes. MaxExecString limits one argument or
// variable. MaxExecTotal limits the total, and leaves room for the host's own variables.
const (
	MaxExecString = 128<<10 - 1
	MaxExecTotal  = 2<<20 - 256<<10
)

// Arguments holds arguments and environment variables that are sent in a file.
type Arguments struct {
	Args []string `cbor:"1,keyasint,omitempty"`
	Env  []string `cbor:"2,keyasint,omitempty"`
}

// Size returns the bytes that a counts against [MaxExecTotal], including a terminator and a pointer for each
// string.
func (a Arguments) Size() (n int) {
	for _, list := range [][]string{a.Args, a.Env} {
		for _, s := range list {
			n += len(s) + 9
		}
	}
	return n
}

// Encode returns the encoding of a. The strings may contain any bytes.
func (a Arguments) Encode() []byte { return encodeList(a) }

// DecodeArguments is the inverse of [Arguments.Encode]. Its errors match [ErrInvalid].
func DecodeArguments(b []byte) (w Arguments, err error) { return w, decodeList(b, &w) }

// Kinds of the packages stream.
const (
	KindPackagesWanted Kind = 0x2a
	KindPackages       Kind = 0x2b
)

// MaxLacks limits the items that a pilot can list as missing on its host, in [PackagesWanted].Lacks.
const MaxLacks = MaxBinaries

// PackagesWanted asks the launcher for one [Layer] of a job's packages, for one platform. It is the first
// frame of a packages stream.
type PackagesWanted struct {
	Job      JobID    `cbor:"1,keyasint"`
	Platform string   `cbor:"2,keyasint"`           // wheel platform tag, such as "manylinux_2_36_x86_64"
	Lacks    []string `cbor:"3,keyasint,omitempty"` // items that the pilot's host lacks, named as in the packages' installation instructions
	Layer    Digest   `cbor:"4,keyasint"`
}

// Same reports whether both messages ask for the same file set.
func (w *PackagesWanted) Same(other *PackagesWanted) bool {
	return w.Layer == other.Layer && w.Platform == other.Platform && slices.Equal(w.Lacks, other.Lacks)
}

// Kind implements [Message].
func (*PackagesWanted) Kind() Kind { return KindPackagesWanted }

// Validate implements [Message].
func (w *PackagesWanted) Validate() error {
	return firstError(checkText("platform", w.Platform, 64), checkList("missing items", w.Lacks, MaxLacks, maxLibraryBytes))
}

// Packages answers a [PackagesWanted] with a file set that holds the packages and the recipe to install
// them. While the launcher is still downloading them, it repeatedly sends answers with Wait set.
type Packages struct {
	Wait  bool   `cbor:"1,keyasint,omitempty"` // the packages are not ready yet, and another answer follows
	Root  Digest `cbor:"2,keyasint,omitzero"`
	Times Digest `cbor:"3,keyasint,omitzero"`
	Error string `cbor:"4,keyasint,omitempty"` // why the packages are unavailable
}

// Kind implements [Message].
func (*Packages) Kind() Kind { return KindPackages }

// Validate implements [Message].
func (p *Packages) Validate() error { return checkText("error", p.Error, MaxReason) }
