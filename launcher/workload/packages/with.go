package packages

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A withSource is a list of conda packages from --with and from a site's key "with".
type withSource struct{ specs []string }

// withLayers returns the layers for the conda packages that are added to the command. The packages of a
// site are resolved together with those of the command, so that they are in one environment.
func (o *Options) withLayers() (List, error) {
	specs := func(site Site) []string {
		return slices.Compact(slices.Sorted(slices.Values(slices.Concat(site.With, o.With))))
	}
	key := func(site Site) string { return strings.Join(specs(site), "\n") }
	return o.layersBySite(key, func(site Site) (*Layer, error) {
		if len(specs(site)) == 0 {
			return nil, nil
		}
		return o.newLayer(&withSource{specs(site)})
	})
}

func (s *withSource) label() string      { return "--with " + strings.Join(s.specs, ", ") }
func (s *withSource) programs() Programs { return AnyProgram }

// identify implements [source].
func (s *withSource) identify(w io.Writer) error {
	fmt.Fprintf(w, "%q", s.specs)
	return nil
}

// prepare implements [source].
func (s *withSource) prepare(w *preparation) error {
	list, err := w.solveConda(condaRequest{Specs: s.specs})
	if err != nil {
		return err
	}
	const prefix = install.Tree + "/env"
	if err := w.addConda(list, prefix); err != nil {
		return err
	}
	w.activateConda(prefix)
	return nil
}
