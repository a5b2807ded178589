package record

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// PackagesFound reports the packages that are sent with a job.
type PackagesFound struct {
	From  string `json:"from"`            // the source that lists the packages, such as "uv.lock"
	Step  string `json:"step,omitempty"`  // description of the slow step in progress, if any
	Bytes int64  `json:"bytes,omitempty"` // size of the packages for one host in bytes, once they are on this machine
	Site  string `json:"site,omitempty"`  // name of the site, if the step is the installation there
	Note  string `json:"note,omitempty"`  // description of the Java runtime, programs or shared libraries that are sent because the site lacks them
}

// EventType implements [EventData].
func (PackagesFound) EventType() string { return "packages" }

// String returns a line for the user.
func (p PackagesFound) String() string {
	switch {
	case p.Note != "":
		return fmt.Sprintf("site %s: %s", p.Site, p.Note)
	case p.Site != "":
		return fmt.Sprintf("site %s: %s the %s", p.Site, p.Step, PackagesOf(p.From))
	case p.Step != "":
		return fmt.Sprintf("%s: %s", PackagesOf(p.From), p.Step)
	}
	return fmt.Sprintf("%s: %s, including any tools that install them", PackagesOf(p.From), bytesize.Format(p.Bytes))
}

// PackagesOf names packages by their source, as in "packages from uv.lock".
func PackagesOf(source string) string { return "packages from " + source }

// PackagesInstalled reports the packages that workers at a site have. It occurs once for each site and distinct
// list.
type PackagesInstalled struct {
	Site    string  `json:"site"`              // name of the site
	Count   int     `json:"count"`             // number of packages in the list
	Seconds float64 `json:"seconds,omitempty"` // seconds that the site's first host took to download and install them; omitted if it had them already

	PackageList
}

// EventType implements [EventData].
func (PackagesInstalled) EventType() string { return "installed" }

// A PackageList describes the packages of one source that are installed on a host.
type PackageList struct {
	From     string `json:"from"`               // the source that lists the packages, such as "uv.lock"
	ID       string `json:"id"`                 // identifies the list of packages
	Platform string `json:"platform"`           // the host's platform tag, such as "manylinux_2_36_x86_64"
	InPlace  bool   `json:"in_place,omitempty"` // true if workers use the user's own environment

	// the ecosystem, name, version and build of each package; only the first event with an ID has this field and
	// the next two
	Packages inventory.List `json:"packages,omitempty"`
	// the reference for the differences: "this machine" or, if the packages are not installed here, "site NAME"
	ComparedWith string `json:"compared_with,omitempty"`
	// the packages that differ; "change" is "version", "build", "missing" or "extra", "reference" and "installed" are the
	// versions, and "expected" names the cause of a harmless difference
	Differences []inventory.Difference `json:"differences,omitempty"`
}

// A PackagesReport is a list of packages, and the sites at which workers had it.
type PackagesReport struct {
	Sites []string `json:"sites"`
	PackageList
}

// AddPackages adds the list of packages that an event reports to the known lists.
func AddPackages(lists []PackagesReport, d PackagesInstalled) []PackagesReport {
	same := func(r PackagesReport) bool { return r.From == d.From && r.ID == d.ID && r.InPlace == d.InPlace }
	i := slices.IndexFunc(lists, same)
	if i < 0 {
		i = len(lists)
		lists = append(lists, PackagesReport{PackageList: d.PackageList})
	}
	if r := &lists[i]; !slices.Contains(r.Sites, d.Site) {
		r.Sites = append(r.Sites, d.Site)
	}
	return lists
}
