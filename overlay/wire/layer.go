package wire

import (
	"slices"
	"strings"
	"time"
)

// Limits on the layers of a program.
const (
	MaxLayers     = 64
	maxLayerSites = 1024
	MaxLayerItems = 256 // variables, links, or words of a hook
)

// A Layer is a group of packages that a host installs as a whole, such as those of one lock file. A job may
// have several layers, and each site may get different ones.
type Layer struct {
	// Name identifies the packages. Pilots request them with [PackagesWanted] from the job's primary. Zero means that
	// they are already installed on the host, where Env and Links activate them.
	Name Digest `cbor:"1,keyasint,omitzero"`

	// Sites lists the sites that use the layer. If Except is set, it lists those that do not.
	Sites  []string `cbor:"2,keyasint,omitempty"`
	Except bool     `cbor:"3,keyasint,omitempty"`

	// Env lists variables for the workers, as K=V. {K} in V expands to the previous value of K.
	Env   []string `cbor:"4,keyasint,omitempty"`
	Links []Link   `cbor:"5,keyasint,omitempty"`

	// Needs makes the layer a fallback, which a host installs only if it lacks something. Nil means that every
	// host installs the layer.
	Needs *Needs `cbor:"20,keyasint,omitempty"`

	// Hook is an optional command that prints the activated environment, as "env -0" does. It runs once in
	// each worker's directory, so it can read the job's files. The worker gets the variables that it prints.
	Hook []string `cbor:"6,keyasint,omitempty"`

	// Image is set if the layer is the image in which the workers run. Only the first layer can be an image.
	Image ImageKind `cbor:"30,keyasint,omitempty"`
	// BootTimeout is how long a virtual machine may take to boot. Zero or less means the host's default.
	BootTimeout time.Duration `cbor:"31,keyasint,omitempty"`
}

// BootTimeoutVariable is the environment variable of the launcher that sets [Layer.BootTimeout].
const BootTimeoutVariable = "ZORILLA_BOOT_TIMEOUT"

// An ImageKind says how workers run in an image.
type ImageKind string

// The kinds of images.
const (
	ImageContainer ImageKind = "container" // a root file system, used with the host's kernel
	ImageMachine   ImageKind = "machine"   // the disks of a virtual machine
)

// ImageInputDir is the directory in the Path of the [SiteInput] that holds an image which is stored at a site.
// Workers do not get that input.
const ImageInputDir = ".zorilla-image"

// EntryPoint is the value of Argv[0] in a [Program] whose arguments are only for the entry point of its container image.
const EntryPoint = "(entry point)"

// A Link is a symbolic link to create in each worker's directory.
type Link struct {
	Path   string `cbor:"1,keyasint"` // slash-separated, and relative to the worker's directory
	Target string `cbor:"2,keyasint"`
}

// UsedAt reports whether workers at the named site use the layer.
func (l *Layer) UsedAt(site string) bool { return slices.Contains(l.Sites, site) != l.Except }

// layersSize returns the number of bytes that layers count against [MaxProgram]. That is their encoded size,
// because many short items would otherwise make a message larger than [MaxFrame].
func layersSize(layers []Layer) int {
	if len(layers) == 0 {
		return 0
	}
	return len(encodeList(layers))
}

func checkLayers(layers []Layer) error {
	if len(layers) > MaxLayers {
		return invalidf("too many layers of packages: %d", len(layers))
	}
	for i, l := range layers {
		knownImage := l.Image == ImageContainer || l.Image == ImageMachine
		if l.Image != "" && (i > 0 || !knownImage) {
			return invalidf("layer %d cannot be an image of kind %.64q", i, l.Image)
		}
		if err := l.validate(); err != nil {
			return err
		}
	}
	return nil
}

func (l *Layer) validate() error {
	if len(l.Links) > MaxLayerItems {
		return invalidf("too many links to packages: %d", len(l.Links))
	}
	for _, link := range l.Links {
		if !ValidPath(link.Path) || link.Target == "" || len(link.Target) > MaxPath {
			return invalidf("invalid link %.64q to packages", link.Path)
		}
	}
	return firstError(
		l.Needs.Validate(),
		checkList("sites of a layer", l.Sites, maxLayerSites, MaxName),
		checkList("hook of a layer", l.Hook, MaxLayerItems, MaxText),
		checkList("variables of a layer", l.Env, MaxLayerItems, MaxText))
}

// A SearchDir is one entry of a search path, such as PYTHONPATH.
type SearchDir struct {
	Variable string `cbor:"1,keyasint"`
	Dir      string `cbor:"2,keyasint,omitempty"` // may begin with [DirMark]; empty usually means the current directory
	Local    bool   `cbor:"3,keyasint,omitempty"` // the directory is on the launcher's machine, and is not sent
}

// searchPathsSize is like [layersSize] for the entries of search paths.
func searchPathsSize(entries []SearchDir) int {
	if len(entries) == 0 {
		return 0
	}
	return len(encodeList(entries))
}

func checkSearchPaths(entries []SearchDir) error {
	if len(entries) > MaxArgs {
		return invalidf("too many directories in search paths: %d", len(entries))
	}
	for _, e := range entries {
		err := firstError(
			checkText("variable of a search path", e.Variable, MaxName),
			checkText("directory of a search path", strings.TrimPrefix(e.Dir, DirMark), MaxPath))
		if err != nil {
			return err
		}
	}
	return nil
}
