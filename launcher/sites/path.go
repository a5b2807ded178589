package sites

import "github.com/zorilla-grid/zorilla/launcher/format"

// A Path names a file or directory at a site. Users write it as SITE:/PATH. The zero value names nothing.
type Path struct {
	Site string `json:"site"`
	Path string `json:"path"` // absolute and slash-separated
}

// String returns p in the form SITE:/PATH.
func (p Path) String() string { return p.Site + ":" + p.Path }

// ParsePath reports whether text has the form SITE:/PATH, as [format.CutSite] defines it, and splits it. It does not check
// that the site exists.
func ParsePath(text string) (p Path, ok bool) {
	p.Site, p.Path, ok = format.CutSite(text)
	return p, ok
}
