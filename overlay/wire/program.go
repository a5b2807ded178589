package wire

import (
	"io/fs"
	"strings"
	"time"
)

// Program is what every worker of a job runs. It is data: nothing of it is
// ever put into a shell's words.
type Program struct {
	WorkerOptions

	Argv      []string      `cbor:"1,keyasint"`            // the program, a path in the manifest or an absolute one, and its arguments
	Runtime   string        `cbor:"3,keyasint,omitempty"`  // kind of runtime, such as "native" or "jvm"
	Java      uint32        `cbor:"4,keyasint,omitempty"`  // lowest Java release that will do, such as 17
	Root      Digest        `cbor:"6,keyasint"`            // of the manifest of the job's files; zero means no files
	Holders   []NodeID      `cbor:"7,keyasint,omitempty"`  // nodes that have all of them, the origin last
	Stdin     string        `cbor:"8,keyasint,omitempty"`  // path in the manifest; empty means no input
	KillGrace time.Duration `cbor:"11,keyasint,omitempty"` // from the polite signal to the other one
	GPUs      uint32        `cbor:"12,keyasint,omitempty"` // that a worker is given, for itself
	Times     Digest        `cbor:"13,keyasint,omitzero"`  // of the modification times of the job's files; zero means none are known

	// Words is a path in the manifest, of a file with further arguments and variables where
	// they are too many for a message: see [Words]. Empty means none.
	Words string `cbor:"14,keyasint,omitempty"`

	// Table is a path in the manifest, of the tasks' arguments. Set, it makes the job a sweep: its
	// workers do not run the program once, but for each task that their pilot is given.
	Table string `cbor:"18,keyasint,omitempty"`
	// Packages names what each host installs before its first worker starts; zero means
	// nothing. The primary has it: see [PackagesWanted].
	Packages Digest `cbor:"17,keyasint,omitzero"`

	// Tasks with an index below ResumeBelow may have a checkpoint of an earlier run.
	ResumeBelow uint32 `cbor:"42,keyasint,omitempty"`

	// Network is how the workers reach each other; empty means that they do not know of each other.
	Network Network `cbor:"50,keyasint,omitempty"`

	ReversePorts *ReversePorts `cbor:"60,keyasint,omitempty"` // nil: no port of home is shared
	Once         *Once         `cbor:"61,keyasint,omitempty"` // nil: every worker runs the program

	// Channel connects the standard input of each worker to home, see package pilot/access.
	Channel bool `cbor:"70,keyasint,omitempty"`

	// Dir is where the program starts: a path below the worker's directory; empty means that itself.
	Dir string `cbor:"16,keyasint,omitempty"`

	// ReadOnly are paths in the manifest of which all workers of a host have one copy, to read only.
	ReadOnly []string `cbor:"20,keyasint,omitempty"`

	// Swarm is from how many bytes on pilots fetch the job's files and packages from each other; 0 means never.
	Swarm int64 `cbor:"30,keyasint,omitempty"`
	Size  int64 `cbor:"32,keyasint,omitempty"` // bytes of the files in Root

	// SiteInputs are further inputs, which lie at sites. Workers have them as they have Shared.
	SiteInputs []SiteInput `cbor:"31,keyasint,omitempty"`

	// Umask is the umask of the user's command, as a value of disk.Umask. Zero means the pilot's own.
	Umask uint16 `cbor:"80,keyasint,omitempty"`

	// Script is set when the program is a job script.
	Script *Script `cbor:"21,keyasint,omitempty"`
}

// Network says which network the workers of a job have.
type Network string

// The networks.
const (
	NetworkHost Network = "host" // each has that of its host
	NetworkJob  Network = "job"  // one of the job's own, over the overlay
	NetworkAuto Network = "auto" // host if all get their slots at one site, else job
)

// DirMark stands in an argument for the absolute path of the worker's directory: no argument
// can have a NUL otherwise.
const DirMark = "\x00"

// WordsIn returns arguments for a worker whose directory is dir.
func WordsIn(dir string, args []string) []string {
	out := make([]string, len(args))
	for i, a := range args {
		out[i] = strings.ReplaceAll(a, DirMark, dir)
	}
	return out
}

// Validate reports the first field that is out of its limits.
func (p *Program) Validate() error {
	if len(p.Argv) == 0 || p.Argv[0] == "" {
		return invalidf("program without a name")
	}
	if total := textSize(p.Argv) + p.textSize(); total > MaxProgram {
		return invalidf("program of %d bytes", total)
	}
	if p.Words != "" && (!fs.ValidPath(p.Words) || len(p.Words) > MaxPath) {
		return invalidf("file of arguments %.64q", p.Words)
	}
	if p.Table != "" && (!fs.ValidPath(p.Table) || len(p.Table) > MaxPath) {
		return invalidf("table of tasks %.64q", p.Table)
	}
	if p.Stdin != "" && (!fs.ValidPath(p.Stdin) || len(p.Stdin) > MaxPath) {
		return invalidf("standard input %.64q", p.Stdin)
	}
	if p.Dir != "" && (!fs.ValidPath(p.Dir) || len(p.Dir) > MaxPath) {
		return invalidf("directory %.64q", p.Dir)
	}
	for _, at := range p.ReadOnly {
		if !ValidPath(at) {
			return invalidf("shared input %.64q", at)
		}
	}
	if n := p.Network; n != "" && n != NetworkHost && n != NetworkJob && n != NetworkAuto {
		return invalidf("network %.64q", n)
	}
	if len(p.Holders) > MaxHolders {
		return invalidf("%d holders", len(p.Holders))
	}
	if p.GPUs > MaxCores {
		return invalidf("%d GPUs", p.GPUs)
	}
	if p.Java > 1000 {
		return invalidf("Java %d", p.Java)
	}
	return firstError(
		p.validate(),
		p.Script.Validate(),
		p.ReversePorts.validate(),
		p.Once.validate(),
		checkSiteInputs(p.SiteInputs),
		checkList("arguments", WordsIn("", p.Argv), MaxArgs, MaxText),
		checkList("shared inputs", p.ReadOnly, MaxOutputs, MaxPath),
		checkText("standard input", p.Stdin, MaxPath),
		checkText("runtime", p.Runtime, 64),
		checkTime("grace", p.KillGrace))
}

// Limits of what Linux hands to a program: of one argument or variable, and of all together
// with some room for the variables of a host.
const (
	MaxWord  = 128<<10 - 1
	MaxWords = 2<<20 - 256<<10
)

// Words are arguments and environment variables that travel in a file.
type Words struct {
	Args []string `cbor:"1,keyasint,omitempty"`
	Env  []string `cbor:"2,keyasint,omitempty"`
}

// Size is what they take of [MaxWords], with a pointer to each.
func (w Words) Size() (n int) {
	for _, list := range [][]string{w.Args, w.Env} {
		for _, s := range list {
			n += len(s) + 9
		}
	}
	return n
}

// Encode writes them, whatever is in them.
func (w Words) Encode() []byte { return encodeList(w) }

// DecodeWords reads what Encode writes.
func DecodeWords(b []byte) (w Words, err error) { return w, decodeList(b, &w) }

// Kinds of the packages stream.
const (
	KindPackagesWanted Kind = 0x2a
	KindPackages       Kind = 0x2b
)

// MaxLacks bounds what a host can say that it lacks.
const MaxLacks = 8

// PackagesWanted asks home for the packages of a job, for one platform. It is the first frame
// of a packages stream.
type PackagesWanted struct {
	Job      JobID    `cbor:"1,keyasint"`
	Platform string   `cbor:"2,keyasint"`           // as wheels name it, such as "manylinux_2_36_x86_64"
	Lacks    []string `cbor:"3,keyasint,omitempty"` // what was found to be missing on the host, in the words of the recipe
}

// Kind implements [Message].
func (*PackagesWanted) Kind() Kind { return KindPackagesWanted }

// Validate implements [Message].
func (m *PackagesWanted) Validate() error {
	return firstError(checkText("platform", m.Platform, 64), checkList("what a host lacks", m.Lacks, MaxLacks, 64))
}

// Packages answers a [PackagesWanted] with a file set that holds the packages and the recipe to
// install them. While home still fetches them it says so again and again.
type Packages struct {
	Wait  bool   `cbor:"1,keyasint,omitempty"` // another answer follows
	Root  Digest `cbor:"2,keyasint,omitzero"`
	Times Digest `cbor:"3,keyasint,omitzero"`
	Error string `cbor:"4,keyasint,omitempty"` // why there are none
}

// Kind implements [Message].
func (*Packages) Kind() Kind { return KindPackages }

// Validate implements [Message].
func (m *Packages) Validate() error { return checkText("error", m.Error, MaxReason) }
