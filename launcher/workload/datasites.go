package workload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// DataSites returns the sites that the flags name in paths of the form SITE:/PATH, as the user wrote them. The job
// runs at these sites, and at others only if the user selects those. The site of an image does not count.
func (s *Spec) DataSites() (typed []string) {
	for _, in := range s.Inputs {
		if in.Site != "" {
			typed = append(typed, in.Site)
		}
	}
	if p, ok := sites.ParsePath(s.Out); ok {
		typed = append(typed, p.Site)
	}
	slices.Sort(typed)
	return slices.Compact(typed)
}

// Data gives [Resolve] access to the files at sites.
type Data struct {
	// Names maps the sites of paths, as the user wrote them, to their names in the session.
	Names map[string]string
	// Files examines the files. If it is nil, every path at a site is an error.
	Files sitefiles.Client
}

// A DataSiteError is the error of [Resolve] for paths whose sites are not in [Data].Names. The caller may select these
// sites and call Resolve again.
type DataSiteError struct {
	Sites []string // as the user wrote them
}

func (e *DataSiteError) Error() string {
	return hint.Add(fmt.Sprintf("the run has no site %s", strings.Join(e.Sites, ", ")), "add --new to run outside the session")
}

// Locate returns a path that the user wrote, with the name that its site has in the session. The error is a
// [*DataSiteError].
func (d Data) Locate(p sites.Path) (sites.Path, error) {
	name, ok := d.Names[p.Site]
	if !ok || d.Files == nil {
		return p, &DataSiteError{Sites: []string{p.Site}}
	}
	return sites.Path{Site: name, Path: p.Path}, nil
}

// checkInput checks that an input at a site exists, and gives it the name that the site has in the session.
func (d Data) checkInput(in *Input) (sitefiles.File, error) {
	p, err := d.Locate(sites.Path{Site: in.Site, Path: in.Src})
	if err != nil {
		return sitefiles.File{}, err
	}
	in.Site = p.Site
	return d.Files.Check(p)
}
