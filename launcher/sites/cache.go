package sites

import (
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
)

// DefaultCache is the size of a cache for which the user gives none. It holds about five environments with PyTorch.
const DefaultCache = "20GB"

// A Cache says where a site retains packages, input files and the pilot between runs. With the zero value it
// retains nothing.
type Cache struct {
	Dir   string // the directory that the user has named; empty means a scratch directory
	Bytes int64  // the limit for each host, or for all hosts that share the directory
}

// On reports whether the site has a cache.
func (c Cache) On() bool { return c.Bytes > 0 }

// parseCache parses SIZE, DIR, DIR:SIZE or "none".
func parseCache(text string) (c Cache, ok bool) {
	if text == "none" {
		return c, true
	}

	size := text
	if path.IsAbs(text) {
		dir, rest, hasSize := strings.Cut(text, ":")
		if !usablePath(dir) {
			return Cache{}, false
		}
		c.Dir = path.Clean(dir)
		size = DefaultCache
		if hasSize {
			size = rest
		}
	}

	n, err := bytesize.Parse(size)
	if err != nil || n < 1<<20 {
		return Cache{}, false
	}
	c.Bytes = n
	return c, true
}

func readCache(f *siteField, s *Site) {
	text, ok := f.text(DefaultCache)
	if !ok {
		return
	}
	if s.Cache, ok = parseCache(text); !ok {
		f.errorf("%q is neither a size of at least 1 MiB nor an absolute path", text)
		f.hintf("write, for example, %s or %s", f.assignment(DefaultCache), f.assignment("/scratch/me:50GB"))
	}
}

// AcceptsCache reports whether the key "cache" applies to the site.
func (s *Site) AcceptsCache() bool {
	key, _ := LookupKey("cache")
	return key.For&classify(s.Kind) != 0
}
