package conda

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// A List is a list of conda packages from --with and from a site's key "with".
type List struct {
	Query *source.Query
	Specs []string
	// BehindPython is set if the command uses the Python of the project's own environment.
	BehindPython bool
}

func (l *List) Label() string { return "--with " + strings.Join(l.Specs, ", ") }

func (l *List) Programs() source.Programs { return source.AnyProgram }

// Identify implements [source.Source].
func (l *List) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %v", l.Specs, l.BehindPython)
	IdentifySettings(l.Query, w)
	return nil
}

// pythonPackages returns the names of the packages in specs that are Python or need it. The list is the solution
// for the specs.
func pythonPackages(specs []string, list []Package) (names []string) {
	for _, p := range list {
		requested := slices.ContainsFunc(specs, func(spec string) bool { return NameOf(spec) == p.Name })
		if requested && (p.Name == "python" || p.DependsOn("python")) {
			names = append(names, p.Name)
		}
	}
	return names
}

// Plan implements [source.Source].
func (l *List) Plan(p *source.Plan) error {
	w := NewPreparer(p)
	list, err := w.Solve(Request{Specs: l.Specs})
	if err != nil {
		return err
	}
	if hidden := pythonPackages(l.Specs, list); len(hidden) > 0 && l.BehindPython {
		text := fmt.Sprintf("the Python of the project comes first on the PATH, and does not see --with %s", strings.Join(hidden, ", "))
		w.Warn(hint.Add(text, "add Python packages to the project, or use only those of --with: add --packages none"))
	}
	if err := w.Install(list, Prefix); err != nil {
		return err
	}
	w.Activate(Prefix)
	return nil
}

// IsUsers implements [source.UserChosen].
func (l *List) IsUsers() bool { return true }
