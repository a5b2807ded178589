package packages

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Layer is a group of packages that comes from one source, such as a lock file. Hosts install and cache
// each layer separately.
type Layer struct {
	// Layer is the description that pilots get. Its Name is equal only for equal packages, and is zero for
	// packages that are used in place.
	wire.Layer
	// From is the name of the packages' source, such as "uv.lock".
	From string
	// Programs says which programs the layer may provide.
	Programs Programs
	// Dirs lists the directories on this machine that hold the same packages. It is empty if they are not
	// installed here. The workers' list of packages is compared with the list in these directories.
	Dirs []string
	// Extended is set if the layer has the packages of --with in addition to those in Dirs.
	Extended bool

	opts   *Options
	source source
	cache  *Cache

	untrusted bool // see [Options.isUntrusted]

	delegate Delegate // asks another process to download the packages; nil if this process does it
}

// A source is a file, environment or list that specifies packages.
type source interface {
	// label returns a short name for the user, such as "uv.lock".
	label() string
	// programs reports which programs the packages may provide.
	programs() Programs
	// identify writes to w everything that determines which packages are installed, except the platform. It
	// is called for every run, so it must be fast, and it must not download or change anything.
	identify(w io.Writer) error
	// prepare collects the files and installation steps that a host of one platform needs.
	prepare(w *preparation) error
}

// An installedSource is a source whose packages may be installed on this machine.
type installedSource interface {
	source
	// installed returns the installation that the command would use on this machine, or nil if there is none.
	installed() (*installation, error)
}

// An installation is an environment on this machine. Workers on this machine use it in place.
type installation struct {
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

// InPlace reports whether the layer is an environment that is already installed on this machine. Nothing is
// prepared or sent for such a layer.
func (l *Layer) InPlace() bool { return l.Name.IsZero() }

// String describes the layer by its source, such as "packages from uv.lock" or "image tools.sif".
func (l *Layer) String() string {
	if l.Image != "" {
		return "image " + l.From
	}
	return "packages from " + l.From
}

// newLayer returns the layer that hosts install for a source.
func (o *Options) newLayer(s source) (*Layer, error) {
	cache, err := OpenCache(o.Cache)
	if err != nil {
		return nil, err
	}
	l := &Layer{From: s.label(), Programs: s.programs(), opts: o, source: s, cache: cache}
	h := sha256.New()
	fmt.Fprintf(h, "4 %s %v\n", s.label(), o.Build)
	l.untrusted = o.isUntrusted(s)
	if l.untrusted {
		fmt.Fprintf(h, "untrusted %q\n", o.GrantedVariables)
	}
	if err := s.identify(h); err != nil {
		return nil, err
	}
	h.Sum(l.Name[:0])
	return l, nil
}

// inPlaceLayer returns the layer that uses an installation of the source's packages.
func (o *Options) inPlaceLayer(s source, in *installation) *Layer {
	return &Layer{Layer: wire.Layer{Env: in.Env, Links: in.Links}, From: s.label(), Programs: s.programs(), Dirs: in.Dirs, opts: o, source: s}
}

// layersBySite creates one layer for each group of sites that have the same key. The build function gets one
// site of the group, and returns nil if the group needs no layer.
func (o *Options) layersBySite(key func(Site) string, build func(Site) (*Layer, error)) (List, error) {
	sites := o.Sites
	if o.MoreSites || len(sites) == 0 {
		sites = append(slices.Clip(sites), Site{}) // stands for any other site
	}
	var list List
	done := make(map[string]bool)
	for _, site := range sites {
		group := key(site)
		if done[group] {
			continue
		}
		done[group] = true
		l, err := build(site)
		if err != nil {
			return nil, err
		}
		if l == nil {
			continue
		}
		l.Except = group == key(Site{})
		for _, other := range o.Sites {
			inGroup := key(other) == group
			if inGroup != l.Except {
				l.Sites = append(l.Sites, other.Name)
			}
		}
		list = append(list, l)
	}
	return list, nil
}

// A List holds the layers of a job in the order of their activation. The programs of a later layer therefore
// come first on a worker's PATH.
type List []*Layer

// Named returns the layer with the given name, or nil if there is none that hosts install.
func (list List) Named(name wire.Digest) *Layer {
	i := slices.IndexFunc(list, func(l *Layer) bool { return !l.InPlace() && l.Name == name })
	if i < 0 {
		return nil
	}
	return list[i]
}

// UsedAt returns the layers that workers at the named site use.
func (list List) UsedAt(site string) List {
	return slices.DeleteFunc(slices.Clone(list), func(l *Layer) bool { return !l.UsedAt(site) })
}

// ToInstall returns the layers that every host installs. It omits fallbacks, and layers that are used in place.
func (list List) ToInstall() List {
	return slices.DeleteFunc(slices.Clone(list), func(l *Layer) bool { return l.InPlace() || l.IsFallback() })
}

// Programs reports which programs some layer may provide.
func (list List) Programs() (most Programs) {
	for _, l := range list {
		most = max(most, l.Programs)
	}
	return most
}

// Wire returns the description of the layers for pilots.
func (list List) Wire() (layers []wire.Layer) {
	for _, l := range list {
		layers = append(layers, l.Layer)
	}
	return layers
}

// Digest identifies the packages that hosts install. It is zero if there are none.
func (list List) Digest() (d wire.Digest) {
	installed := list.ToInstall()
	if len(installed) == 0 {
		return d
	}
	h := sha256.New()
	for _, l := range installed {
		h.Write(l.Name[:])
	}
	h.Sum(d[:0])
	return d
}

// String describes the layers by their sources, such as "packages from uv.lock and --with".
func (list List) String() string {
	var sources []string
	for _, l := range list {
		if !slices.Contains(sources, l.From) {
			sources = append(sources, l.From)
		}
	}
	return "packages from " + strings.Join(sources, " and ")
}

// StoreDir returns the directory in which the layers are installed on this machine, or "" if no layer is
// installed.
func (list List) StoreDir() (dir string) {
	for _, l := range slices.Concat(list.ToInstall(), list.Fallbacks()) {
		dir = cmp.Or(dir, l.cache.Installed())
	}
	return dir
}

// Variables returns the names of the variables that the layers' environments set for workers.
func (list List) Variables() (names []string) {
	for _, l := range list {
		switch s := l.source.(type) {
		case *condaEnvSource:
			names = append(names, s.sentVariables()...)
		case *activatedSource:
			names = append(names, s.env.sentVariables()...)
		case *pixiEnvironment:
			names = append(names, s.variables()...)
		case *environmentFileSource:
			names = slices.AppendSeq(names, maps.Keys(s.all.Variables))
		}
	}
	return names
}

// Archives returns the paths of the packed environments and other files that are sent with the layers, and
// therefore not with the project.
func (list List) Archives() (paths []string) {
	for _, l := range list {
		switch s := l.source.(type) {
		case fileImage:
			paths = append(paths, s.Path)
		case *condaArchive:
			paths = append(paths, s.archive)
		case *pixiArchive:
			paths = append(paths, s.archive)
		case *juliaSource:
			paths = append(paths, s.manifests()...)
		}
	}
	return paths
}

// Required returns the files of the project that the packages need in each worker's directory, even if git ignores
// them, such as the modules of editable packages.
func (list List) Required() (paths []string) {
	for _, l := range list {
		if l.opts != nil {
			paths = append(paths, l.opts.required...)
		}
	}
	return paths
}

// A Delegate puts the [Set] of a layer for the platform on into the cache, or returns an error. The lacks
// argument is that of [Layer.Prepare].
type Delegate func(ctx context.Context, layer wire.Digest, on string, lacks []string) error

// Delegate sets the function that [Layer.Prepare] calls when the cache has no [Set] for a platform.
func (list List) Delegate(prepare Delegate) {
	for _, l := range list {
		l.delegate = prepare
	}
}
