package software

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/images"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/node"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pixi"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// layers returns the layers of the job in the order of their activation. The programs of a later layer come
// first on a worker's PATH.
func (f *finder) layers() (list List, err error) {
	order := []func() (List, error){
		f.imageLayers,
		func() (List, error) { return f.layersOf(f.others...) },
		f.nodeLayers,
		f.withLayers,
	}

	interpreterLayers := func() (List, error) { return f.layersOf(f.interpreters...) }
	if f.HasCondaProject() {
		// The R or Julia of the project's environment must not hide the one that has the packages.
		order = append(order, f.projectLayers, interpreterLayers)
	} else {
		// The conda packages of R or Julia may include a Python, which must not hide the project's.
		order = append(order, interpreterLayers, f.projectLayers)
	}

	for _, next := range order {
		layers, err := next()
		if err != nil {
			return nil, err
		}
		list = append(list, layers...)
	}
	return list, nil
}

// imageLayers returns the layer of the job's image, if the job has one. All sites install that layer.
func (f *finder) imageLayers() (List, error) {
	if f.Image.Kind == "" {
		return nil, nil
	}
	s, err := images.Find(f.Query)
	if err != nil {
		return nil, err
	}
	l, err := newLayer(f.Query, s)
	if err != nil {
		return nil, err
	}

	l.Except = true
	l.Image = f.Image.Kind
	l.BootTimeout, err = images.BootTimeout(f.Query)
	return List{l}, err
}

// nodeLayers returns the layers for a command that may run JavaScript. They are separate from the project's
// other packages, because a command may run both Python and Node.js.
func (f *finder) nodeLayers() (List, error) {
	if f.Choice != "" || !f.Calls.NeedPackages() {
		return nil, nil
	}
	if s := node.Find(f.Query); s != nil {
		return f.layersOf(s)
	}

	runtime := node.FindRuntime(f.Query)
	return f.layersBySite(func(site Site) string { return fmt.Sprint(site.Local) }, func(site Site) (*Layer, error) {
		if site.Local || runtime == nil {
			return nil, nil
		}
		return newLayer(f.Query, runtime)
	})
}

// projectLayers returns the layers for the project's own environment.
func (f *finder) projectLayers() (List, error) {
	switch s := f.Project.(type) {
	case nil:
		return nil, nil
	case *pixi.Environment:
		return f.layersOf(s.Sources()...)
	}
	return f.layersOf(f.Project)
}

// layersOf returns the layers for some sources. Workers on this machine use the packages of a source in place if
// they are installed, unless --with adds packages to that source.
func (f *finder) layersOf(sources ...source.Source) (list List, err error) {
	for _, s := range sources {
		var here *source.Installation
		if s, ok := s.(source.Installed); ok {
			if here, err = s.Installed(); err != nil {
				return nil, err
			}
		}

		mayUse := here != nil && mayUseInPlace(f.Query, s, here)
		inPlace := func(site Site) bool {
			return site.Local && mayUse && len(f.addedTo(s, site)) == 0
		}
		key := func(site Site) string { return fmt.Sprintf("%v %q", inPlace(site), f.addedTo(s, site)) }
		layers, err := f.layersBySite(key, func(site Site) (*Layer, error) {
			if inPlace(site) {
				return inPlaceLayer(f.Query, s, here), nil
			}
			return f.sentLayer(s, here, f.addedTo(s, site))
		})
		if err != nil {
			return nil, err
		}

		if s, ok := s.(interface{ Hook() []string }); ok {
			for _, l := range layers {
				l.Hook = s.Hook()
			}
		}
		list = append(list, layers...)
	}
	return list, nil
}

// mayUseInPlace reports whether workers on this machine may use an installation. A sandbox would have to contain its
// paths, so it gets a copy of any installation that the project has chosen.
func mayUseInPlace(q *source.Query, s source.Source, in *source.Installation) bool {
	if in.Untrusted {
		return false
	}
	hasPaths := len(in.Env)+len(in.Links) > 0
	if !q.Untrusted.IsSet() || !hasPaths {
		return true
	}

	chosen, ok := s.(source.UserChosen)
	return ok && chosen.IsUsers()
}

// sentLayer returns the layer that hosts install for a source and the conda packages that are added to it. The
// installation on this machine may be nil.
func (f *finder) sentLayer(s source.Source, here *source.Installation, added []string) (*Layer, error) {
	if len(added) > 0 {
		s = s.(source.Extensible).Extended(added)
	}
	l, err := newLayer(f.Query, s)
	if err == nil && here != nil {
		l.Dirs = here.Dirs
		l.Extended = len(added) > 0
	}
	return l, err
}

// withSpecs returns the conda packages that --with and the site's key "with" add at a site.
func (f *finder) withSpecs(site Site) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(site.With, f.With))))
}

// addedTo returns the packages of [finder.withSpecs] that are installed together with the source s. If s is nil,
// it returns the packages that need a layer of their own.
func (f *finder) addedTo(s source.Source, site Site) []string {
	if _, ok := s.(*pixi.Environment); ok { // a task may run in any environment of the workspace
		s = f.Project
	}
	return slices.DeleteFunc(f.withSpecs(site), func(spec string) bool { return f.installerOf(spec) != s })
}

// installerOf returns the source that installs a package of --with, or nil if there is none. R and Julia install
// their own packages. The project's environment installs the others, if it consists of conda packages.
func (f *finder) installerOf(spec string) source.Source {
	for _, s := range f.interpreters {
		if s.(source.Interpreter).Claims(conda.NameOf(spec)) {
			return s
		}
	}
	if _, ok := f.Project.(source.Extensible); ok {
		return f.Project
	}
	return nil
}

// withLayers returns the layers for the packages of --with that no other source installs. The packages of a
// site are resolved together with those of the command, so that they are in one environment.
func (f *finder) withLayers() (List, error) {
	key := func(site Site) string { return strings.Join(f.addedTo(nil, site), "\n") }
	return f.layersBySite(key, func(site Site) (*Layer, error) {
		specs := f.addedTo(nil, site)
		if len(specs) == 0 {
			return nil, nil
		}
		return newLayer(f.Query, &conda.List{Query: f.Query, Specs: specs, BehindPython: f.Project != nil && f.python.IsUsed()})
	})
}

// layersBySite creates one layer for each group of sites that have the same key. The build function gets one
// site of the group, and returns nil if the group needs no layer.
func (f *finder) layersBySite(key func(Site) string, build func(Site) (*Layer, error)) (List, error) {
	sites := f.Sites
	if f.MoreSites || len(sites) == 0 {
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
		for _, other := range f.Sites {
			inGroup := key(other) == group
			if inGroup != l.Except {
				l.Sites = append(l.Sites, other.Name)
			}
		}
		list = append(list, l)
	}
	return list, nil
}
