package workload

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// HasOtherDir reports whether another directory has taken the path of the one in which a saved request was made.
func (r *Request) HasOtherDir() bool {
	return r.DirInode != 0 && r.DirInode != project.InodeOf(r.Spec.Dir)
}

// MoveTo adapts a saved request to a project that was moved or copied. Dir and out are the present paths of the run's
// directory and output directory. It returns an error if the request names the old place by its absolute path.
func (r *Request) MoveTo(dir, out string) error {
	s := &r.Spec
	places := []string{s.Dir, project.Real(s.Dir)}
	if top := project.BoundaryOf(s.Dir, "").Dir; !disk.IsInside(top, dir) {
		places = append(places, top)
	}
	if i := slices.IndexFunc(places, s.mentions); i >= 0 && project.Real(s.Dir) != project.Real(dir) {
		old := quoted.Path(places[i])
		return hint.Errorf(fmt.Errorf("its command line has absolute paths in %s", old), "run zorilla rerun in %s, or start again here with zorilla run", old)
	}

	switch _, isAtSite := sites.ParsePath(s.Out); {
	case s.Out == "" || isAtSite: // the path does not depend on the project's location
	case s.IsInPlace():
		s.Out = "."
	default:
		s.Out = out
	}

	s.Dir = dir
	r.Machines.Dir = dir
	if s.Earlier != nil {
		_, err := os.Stat(s.Earlier.Out)
		s.Earlier.InCopy = err == nil && project.Resolved(s.Earlier.Out) != project.Resolved(out)
		s.Earlier.Out = out
	}
	return nil
}

// mentions reports whether the command, its inputs or the values of its tasks contain the absolute path of a local
// directory.
func (s *FullSpec) mentions(dir string) bool {
	texts := slices.Concat(s.Command, s.Env, s.Each, s.Binds, []string{s.Table, s.Project, s.Stdin, s.Packages, s.Image})
	for _, in := range s.Inputs {
		texts = append(texts, in.String())
	}
	if s.Earlier != nil {
		for _, p := range s.Earlier.Sweep.Params {
			texts = append(texts, p.Values...)
		}
	}

	// The path may follow a flag such as -I, but is no part of a longer name.
	whole, err := regexp.Compile(`(^|[^\w.-])(-\w)?` + regexp.QuoteMeta(dir) + `($|[^\w.-])`)
	return slices.ContainsFunc(texts, func(text string) bool {
		_, isAtSite := sites.ParsePath(text)
		return strings.Contains(text, dir) && !isAtSite && (err != nil || whole.MatchString(text))
	})
}
