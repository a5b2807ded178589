package sites

import (
	"path/filepath"
	"strings"
)

// A Path names a file or directory at a site. Users write it as SITE:/PATH. The zero value names nothing.
type Path struct {
	Site string `json:"site"`
	Path string `json:"path"` // absolute and slash-separated
}

// String returns p in the form SITE:/PATH.
func (p Path) String() string { return p.Site + ":" + p.Path }

// ParsePath reports whether text has the form SITE:/PATH, and splits it. It does not check that the site exists.
// A URL does not have that form. On Windows, neither has a path with a drive letter.
func ParsePath(text string) (p Path, ok bool) {
	site, rest, found := strings.Cut(text, ":/")
	if !found || site == "" || strings.ContainsAny(site, "/:") || strings.HasPrefix(rest, "/") || filepath.VolumeName(text) != "" {
		return Path{}, false
	}
	return Path{Site: site, Path: "/" + rest}, true
}
