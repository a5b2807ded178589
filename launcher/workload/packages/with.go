package packages

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
)

// A withSource is a list of conda packages from --with and from a site's key "with".
type withSource struct {
	o     *Options
	specs []string
}

// An extensibleSource is a source of conda packages. If the project has such a source, the packages of --with
// are installed in the same environment.
type extensibleSource interface {
	source
	// extended returns a source that also has the packages specs. It keeps the versions of the other packages.
	extended(specs []string) source
}

// labelWith returns the label of a source that is extended by the packages specs, which may be empty.
func labelWith(label string, specs []string) string {
	if len(specs) == 0 {
		return label
	}
	return label + " with " + strings.Join(specs, ", ")
}

// withSpecs returns the conda packages that --with and the site's key "with" add at a site.
func (o *Options) withSpecs(site Site) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(site.With, o.With))))
}

// addedTo returns the packages of [Options.withSpecs] that are installed together with the source s. If s is nil,
// it returns the packages that need a layer of their own.
func (o *Options) addedTo(s source, site Site) []string {
	if _, ok := s.(*pixiEnvironment); ok { // a task may run in any environment of the workspace
		s = o.project
	}
	return slices.DeleteFunc(o.withSpecs(site), func(spec string) bool { return o.installerOf(spec) != s })
}

// installerOf returns the source that installs a package of --with, or nil if there is none. R and Julia install
// their own packages. The project's environment installs the others, if it consists of conda packages.
func (o *Options) installerOf(spec string) source {
	for _, s := range o.interpreters {
		if s.claims(conda.NameOf(spec)) {
			return s
		}
	}
	if s, ok := o.project.(extensibleSource); ok {
		return s
	}
	return nil
}

// withLayers returns the layers for the packages of --with that no other source installs. The packages of a
// site are resolved together with those of the command, so that they are in one environment.
func (o *Options) withLayers() (List, error) {
	key := func(site Site) string { return strings.Join(o.addedTo(nil, site), "\n") }
	return o.layersBySite(key, func(site Site) (*Layer, error) {
		specs := o.addedTo(nil, site)
		if len(specs) == 0 {
			return nil, nil
		}
		return o.newLayer(&withSource{o, specs})
	})
}

func (s *withSource) label() string      { return "--with " + strings.Join(s.specs, ", ") }
func (s *withSource) programs() Programs { return AnyProgram }

// identify implements [source].
func (s *withSource) identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %v", s.specs, s.behindPython())
	s.o.identifyCondaSettings(w)
	return nil
}

// behindPython reports whether the command uses the Python of the project's own environment.
func (s *withSource) behindPython() bool { return s.o.project != nil && s.o.usesPython() }

// pythonPackages returns the names of the packages in specs that are Python or need it. The list is the solution
// for the specs.
func pythonPackages(specs []string, list []condaPackage) (names []string) {
	for _, p := range list {
		requested := slices.ContainsFunc(specs, func(spec string) bool { return conda.NameOf(spec) == p.Name })
		if requested && (p.Name == "python" || p.DependsOn("python")) {
			names = append(names, p.Name)
		}
	}
	return names
}

// prepare implements [source].
func (s *withSource) prepare(w *preparation) error {
	list, err := w.solveConda(condaRequest{Specs: s.specs})
	if err != nil {
		return err
	}
	if hidden := pythonPackages(s.specs, list); len(hidden) > 0 && s.behindPython() {
		text := fmt.Sprintf("the Python of the project comes first on the PATH, and does not see --with %s", strings.Join(hidden, ", "))
		w.warn(hint.Add(text, "add Python packages to the project, or use only those of --with: add --packages none"))
	}
	if err := w.addConda(list, condaPrefix); err != nil {
		return err
	}
	w.activateConda(condaPrefix)
	return nil
}
