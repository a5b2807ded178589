// Package source defines the interface between package software and the ecosystems, such as Python and conda.
//
// An ecosystem answers a [Query] with a [Source]. A source describes its packages for one kind of host in a [Plan].
// The source itself downloads, builds and installs nothing.
package source

import (
	"io"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Source is a file, environment or list that specifies packages. The other interfaces in this file are optional.
type Source interface {
	// Label returns a short name for the user, such as "uv.lock".
	Label() string
	// Programs reports which programs the packages may provide.
	Programs() Programs
	// Identify writes to w everything that determines which packages are installed, except the platform. It
	// is called for every run, so it must be fast, and it must not download or change anything.
	Identify(w io.Writer) error
	// Plan adds the downloads, files and installation steps for the host to p. It may resolve versions. It must
	// leave all other slow work to [Plan.Later].
	Plan(p *Plan) error
}

// An Installed source has packages that may be installed on this machine.
type Installed interface {
	// Installed returns the installation that the command would use on this machine, or nil if there is none.
	Installed() (*Installation, error)
}

// An Extensible source has conda packages. If the project has such a source, the packages of --with are installed
// in the same environment.
type Extensible interface {
	// Extended returns a source that also has the packages specs. It keeps the versions of the other packages.
	Extended(specs []string) Source
}

// An Interpreter is a source that installs R or Julia together with its packages. It is sent in addition to the
// project's other environment, because a script may call both Python and R.
type Interpreter interface {
	Source
	Extensible
	// Claims reports whether the source installs the named conda package if --with adds it. The layer of --with
	// would otherwise contain a second interpreter, which cannot load the source's packages.
	Claims(name string) bool
}

// A UserChosen source may be independent of an untrusted project. Any other source of such a project is untrusted.
type UserChosen interface {
	// IsUsers reports whether the user alone has determined the packages, for example by activating them.
	IsUsers() bool
}

// A Setter is a source whose activation sets variables.
type Setter interface {
	// Variables returns the names of the variables that workers get.
	Variables() []string
}

// A Supplier is a source that makes its packages from some of the user's files.
type Supplier interface {
	// Supplies returns the local paths of those files. Workers do not miss them if the project omits them.
	Supplies() []string
}

// A Carrier is a source that sends some files of the project itself.
type Carrier interface {
	// Carries returns the local paths of the files that must not be sent with the project too.
	Carries() []string
}

// A Guesser is a source that can guess the size of its packages without the network.
type Guesser interface {
	// GuessSize returns the bytes of the packages that are not installed on this machine. It must be fast.
	GuessSize() int64
}

// LargeBytes is the guess for packages that are assumed to be large.
const LargeBytes = 1 << 30

// A Fallback is a source that hosts install only if they lack something.
type Fallback interface {
	// Condition returns a sentence for a plan that says when the source is sent, or "" if it only checks the hosts.
	Condition() string
}

// A Probing source first sends only a test, and sends its packages to the hosts that fail the test.
type Probing interface {
	// Lacks returns the item of [Plan.Lacks] that such a host reports.
	Lacks() string
}

// An Installation is an environment on this machine. Workers on this machine use it in place.
type Installation struct {
	Dirs  []string    // the directories that hold the packages, such as a virtual environment or node_modules
	Env   []string    // variables that activate the environment; see [wire.Layer]
	Links []wire.Link // links that make the environment visible in a worker's directory
	// Untrusted is set if the environment cannot be used in place, because its activation would run code of an
	// untrusted project or would choose files for the sandbox. Workers on this machine then install a copy.
	Untrusted bool
}

// Programs classifies layers by the programs that they may provide.
type Programs int

const (
	NoPrograms       Programs = iota // libraries only
	LanguagePrograms                 // Python or Node.js and programs written in them, but no other interpreter
	AnyProgram                       // any program, as in a conda environment
)

// Hints that several errors share.
const (
	BuildHint = "add --build to build packages without a wheel on this machine"
	SetupHint = "use a module of the site: --set 'SITE.setup=module load NAME'"
)

// LabelWith returns the label of a source that is extended by the packages specs, which may be empty.
func LabelWith(label string, specs []string) string {
	if len(specs) == 0 {
		return label
	}
	return label + " with " + strings.Join(specs, ", ")
}
