package software

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/images"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/renv"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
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
	Programs source.Programs
	// Dirs lists the directories on this machine that hold the same packages. It is empty if they are not
	// installed here. The workers' list of packages is compared with the list in these directories.
	Dirs []string
	// Extended is set if the layer has the packages of --with in addition to those in Dirs.
	Extended bool

	query    *source.Query
	source   source.Source
	cache    *cache.Cache
	delegate Delegate // asks another process to download the packages; nil if this process does it
}

// The values of Layer.Programs.
const (
	LanguagePrograms = source.LanguagePrograms
	AnyProgram       = source.AnyProgram
)

// InPlace reports whether the layer is an environment that is already installed on this machine. Nothing is
// prepared or sent for such a layer.
func (l *Layer) InPlace() bool { return l.Name.IsZero() }

// Version returns a text that changes when the layer's packages do.
func (l *Layer) Version() string {
	if l.InPlace() {
		return inventory.Read(l.Dirs...).Digest().String()
	}
	return l.Name.String()
}

// String describes the layer by its source, such as "packages from uv.lock" or "image tools.sif".
func (l *Layer) String() string {
	if l.Image != "" {
		return "image " + l.From
	}
	return "packages from " + l.From
}

// newLayer returns the layer that hosts install for a source. The cache is created only when it is needed.
func newLayer(q *source.Query, s source.Source) (*Layer, error) {
	dir, err := cache.Path(q.Cache)
	if err != nil {
		return nil, err
	}
	l := &Layer{From: s.Label(), Programs: s.Programs(), query: q, source: s, cache: &cache.Cache{Dir: dir}}

	h := sha256.New()
	fmt.Fprintf(h, "5 %T\n", s)
	if _, isImage := s.(images.Source); !isImage { // an image is the same under any name
		fmt.Fprintln(h, s.Label(), q.Build)
	}
	if l.isUntrusted() { // the project may have forged the set, so no other project may get it
		fmt.Fprintf(h, "untrusted %q %q\n", q.Untrusted.Dir, q.GrantedVariables)
	}
	if err := s.Identify(h); err != nil {
		return nil, err
	}
	h.Sum(l.Name[:0])
	return l, nil
}

// isUntrusted reports whether an untrusted project decides which packages the layer has.
func (l *Layer) isUntrusted() bool {
	s, ok := l.source.(source.UserChosen)
	return l.query.Untrusted.IsSet() && (!ok || !s.IsUsers())
}

// inPlaceLayer returns the layer that uses an installation of the source's packages.
func inPlaceLayer(q *source.Query, s source.Source, in *source.Installation) *Layer {
	return &Layer{Layer: wire.Layer{Env: in.Env, Links: in.Links}, From: s.Label(), Programs: s.Programs(), Dirs: in.Dirs, query: q, source: s}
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

// Supplied returns the local paths of the user's own files, such as libraries and wheels, that the layers supply.
func (list List) Supplied() (paths []string) {
	for _, l := range list {
		if s, ok := l.source.(source.Supplier); ok {
			paths = append(paths, s.Supplies()...)
		}
	}
	return paths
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
func (list List) Programs() (most source.Programs) {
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
		if s, ok := l.source.(source.Setter); ok {
			names = append(names, s.Variables()...)
		}
	}
	return names
}

// Archives returns the paths of the images and other files that are sent with the layers, and
// therefore not with the project.
func (list List) Archives() (paths []string) {
	for _, l := range list {
		if s, ok := l.source.(source.Carrier); ok {
			paths = append(paths, s.Carries()...)
		}
	}
	return paths
}

// Required returns the files of the project that the packages need in each worker's directory, even if git ignores
// them, such as the modules of editable packages.
func (list List) Required() (paths []string) {
	for _, l := range list {
		if l.query != nil {
			paths = append(paths, l.query.Required...)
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

// DescribePlatform describes a platform tag for the user, such as "Linux on x86_64 with glibc 2.36". It returns
// "" for an invalid tag.
func DescribePlatform(tag string) string {
	p, err := platform.ParseTag(tag)
	if err != nil {
		return ""
	}
	return p.String()
}

// SameSystem reports whether two platform tags have the same operating system and processor.
func SameSystem(a, b string) bool {
	p, _ := platform.Parse(a) // an invalid tag differs from every valid one
	q, _ := platform.Parse(b)
	return p.Family == q.Family && p.Machine == q.Machine
}

// SetsSearchPath reports whether the layers alone determine where the packages of an ecosystem are searched. That
// applies to renv, which ignores the variables of R, and to Julia, whose search path lists environments.
func (list List) SetsSearchPath(e inventory.Ecosystem) bool {
	usesRenv := func(l *Layer) bool {
		s, ok := l.source.(*renv.Source)
		return ok && s.IsActivated()
	}
	return e == inventory.Julia || (e == inventory.R && slices.ContainsFunc(list, usesRenv))
}

// Image returns the layer in which the workers run, or nil if the job has no image.
func (list List) Image() *Layer {
	if len(list) == 0 || list[0].Image == "" {
		return nil
	}
	return list[0]
}

// AtSite reports whether the layer is an image that is stored at a site.
func (l *Layer) AtSite() bool {
	s, ok := l.source.(images.Source)
	return ok && s.AtSite()
}

// LocalPlatform returns the tag for the platform of this machine.
func LocalPlatform() string { return install.Platform() }
