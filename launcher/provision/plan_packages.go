package provision

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A PackagesPlan describes one layer of the job's packages at a site.
type PackagesPlan struct {
	From    string `json:"from"`               // the source that lists the packages, such as "uv.lock"
	InPlace bool   `json:"in_place,omitempty"` // workers use the user's own environment
	Error   string `json:"error,omitempty"`    // why the packages are not available at the site
	Image   bool   `json:"image,omitempty"`    // the layer is the job's image, and From is its name
	Digest  string `json:"digest,omitempty"`   // the image's digest, if it is known
	// Condition is a sentence that says when the packages are sent, if only hosts that lack them get them.
	Condition string `json:"condition,omitempty"`

	Platform string `json:"platform,omitempty"` // a remote site's platform, such as "Linux on x86_64 with glibc 2.36"
	Assumed  bool   `json:"assumed,omitempty"`  // no run has reported the site's platform yet

	Count    int   `json:"count,omitempty"`   // number of packages; 0 means unknown
	Bytes    int64 `json:"bytes,omitempty"`   // size of the package files in bytes; 0 means unknown
	Download int64 `json:"download"`          // bytes that this machine still has to download
	Unsized  int   `json:"unsized,omitempty"` // number of further packages to download, whose size is unknown

	Estimated bool `json:"estimated,omitempty"` // the sizes omit the tools that install the packages

	Installed bool  `json:"installed"` // an earlier run has installed the packages at the site
	Send      int64 `json:"send"`      // bytes of the package files that the site's hosts do not have
}

// String describes the packages in at most four lines, including which of them the site has cached.
func (p *PackagesPlan) String() string {
	name := record.PackagesOf(p.From)
	if p.Image {
		name = "image " + p.From
	}
	switch {
	case p.Condition != "":
		return p.Condition
	case p.Error != "" && p.Image:
		return "the image cannot be used at this site: " + p.Error
	case p.Error != "":
		return "the packages cannot be installed at this site: " + p.Error
	case p.InPlace:
		return fmt.Sprintf("use the %s in place%s", name, p.size())
	case p.Installed:
		return fmt.Sprintf("use the %s%s, which an earlier run has installed; nothing to download or send", name, p.size())
	case p.Platform == "":
		return fmt.Sprintf("install the %s%s in this machine's cache\n%s", name, p.size(), p.download())
	}
	platform := p.Platform
	if p.Assumed {
		platform += " (assumed until the first run at the site)"
	}
	return fmt.Sprintf("install the %s%s once on each host\nplatform: %s\n%s\n%s", name, p.size(), platform, p.download(), p.send())
}

// size returns the number and size of the packages in parentheses, or "" if both are unknown.
func (p *PackagesPlan) size() string {
	var parts []string
	if p.Count > 0 {
		parts = append(parts, fmt.Sprintf("%d %s", p.Count, format.Plural(p.Count, "package")))
	}
	if p.Bytes > 0 && p.Unsized == 0 {
		size := bytesize.Format(p.Bytes)
		if p.Estimated {
			size += " without their installer"
		}
		parts = append(parts, size)
	}
	if p.Digest != "" {
		parts = append(parts, p.Digest)
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

func (p *PackagesPlan) download() string {
	var parts []string
	if p.Download > 0 {
		parts = append(parts, bytesize.Format(p.Download))
	}
	if p.Unsized > 0 {
		parts = append(parts, fmt.Sprintf("%d %s of unknown size", p.Unsized, format.Plural(p.Unsized, "package")))
	}
	switch {
	case len(parts) > 0:
		return "download " + strings.Join(parts, " and ") + " to this machine"
	case p.Bytes == 0:
		return "the size is unknown until the first run"
	}
	return "nothing to download"
}

func (p *PackagesPlan) send() string {
	switch {
	case p.Send < p.Bytes:
		return fmt.Sprintf("send %s to the site, which has the other %s cached", bytesize.Format(p.Send), bytesize.Format(p.Bytes-p.Send))
	case p.Image:
		return fmt.Sprintf("send %s to the site", bytesize.Format(p.Send))
	case p.Bytes == 0 || p.Unsized > 0:
		return "send all packages to the site, which has none of them cached"
	}
	return fmt.Sprintf("send %s to the site, which has none of the packages cached", bytesize.Format(p.Send))
}

// SitePackages is what earlier runs have learned about the packages at a site. A plan relies on it, because a
// plan does not log in.
type SitePackages struct {
	Site     string `json:"site"`               // the site's name
	Platform string `json:"platform,omitempty"` // the platform tag of a pilot's host; empty if unknown

	// Cached has the expiry time of each layer and package file in the site's cache, by its name.
	Cached map[string]time.Time `json:"cached,omitempty"`
}

// Has reports whether the site caches the named layer or package file.
func (p SitePackages) Has(name string) bool { return time.Now().Before(p.Cached[name]) }

// platformLifetime is how long a site's platform is remembered after the last run there.
const platformLifetime = 90 * 24 * time.Hour

// KnownPackages returns what [NotePackages] has recorded for a site.
func KnownPackages(site *sites.Site) SitePackages {
	known := readPackages(packagesFile(site))
	if !site.KeepsFiles() {
		known.Cached = nil
	}
	return known
}

// NotePackages records the platform of a remote site, and that the site caches the named layers and package
// files for the given duration.
func NotePackages(site *sites.Site, platform string, cached []string, duration time.Duration) {
	if !IsRemote(site) {
		return
	}
	file := packagesFile(site)
	known := readPackages(file)
	known.Site = site.Name
	known.Platform = platform
	if known.Cached == nil {
		known.Cached = make(map[string]time.Time)
	}
	now := time.Now()
	maps.DeleteFunc(known.Cached, func(_ string, expiry time.Time) bool { return now.After(expiry) })
	for _, name := range cached {
		if duration > 0 {
			known.Cached[name] = now.Add(duration)
		}
	}
	writePackages(file, known)
}

// ForgetPackages records that the cache of the named site has been removed.
func ForgetPackages(site string) {
	dir := notesDir("sites")
	entries, _ := os.ReadDir(dir) // without the directory there is nothing to forget
	for _, entry := range entries {
		file := filepath.Join(dir, entry.Name())
		known := readPackages(file)
		if known.Site == site {
			known.Cached = nil
			writePackages(file, known)
		}
	}
}

// packagesFile returns the path of a site's record, or "" if the user has no cache directory. Sites with one
// login but different queues or scratch directories have separate records.
func packagesFile(site *sites.Site) string {
	return noteFile("sites", fmt.Sprintf("%q %q %q", site.Address(), site.Queue, site.Scratch))
}

// readPackages returns the zero value if the file is missing, damaged or too old.
func readPackages(file string) (known SitePackages) {
	info, err := os.Stat(file)
	if err != nil || time.Since(info.ModTime()) > platformLifetime {
		return SitePackages{}
	}
	data, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(data, &known) != nil {
		return SitePackages{}
	}
	return known
}

func writePackages(file string, known SitePackages) {
	data, err := json.Marshal(known)
	if err == nil {
		writeNote(file, data)
	}
}
