package provision

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A PackagesPlan describes one layer of the job's packages at a site.
type PackagesPlan struct {
	From    string `json:"from"`               // the source that lists the packages, such as "uv.lock"
	InPlace bool   `json:"in_place,omitempty"` // workers use the user's own environment
	Error   string `json:"error,omitempty"`    // why the packages are not available at the site
	Image   bool   `json:"image,omitempty"`    // the layer is the job's image, and From is its name
	Digest  string `json:"digest,omitempty"`   // the image's digest, if it is known

	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error

	// Condition is a sentence that says when the packages are sent, if only hosts that lack them get them.
	Condition string `json:"condition,omitempty"`

	Platform string `json:"platform,omitempty"` // a remote site's platform, such as "Linux on x86_64 with glibc 2.36"
	Assumed  bool   `json:"assumed,omitempty"`  // no run has reported the site's platform yet

	Count    int   `json:"count,omitempty"`   // number of packages; 0 means unknown
	Bytes    int64 `json:"bytes,omitempty"`   // size of the package files in bytes; 0 means unknown
	Download int64 `json:"download"`          // bytes that this machine still has to download
	Unsized  int   `json:"unsized,omitempty"` // number of further packages to download, whose size is unknown

	Estimated bool `json:"estimated,omitempty"` // the sizes omit the tools that install the packages

	Installed bool `json:"installed"` // the site is this machine, and an earlier run has installed the packages
}

// String describes the packages in at most three lines.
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
		return fmt.Sprintf("use the %s%s, which an earlier run has installed; nothing to download", name, p.size())
	case p.Platform == "":
		return fmt.Sprintf("install the %s%s in this machine's cache\n%s", name, p.size(), p.download())
	}

	platform := p.Platform
	if p.Assumed {
		platform += " (assumed until the first run at the site)"
	}
	return fmt.Sprintf("install the %s%s once on each host\nplatform: %s\n%s", name, p.size(), platform, p.download())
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
			size = "about " + size
		}
		arePackageFiles := p.Count > 0 && !p.Image && !p.InPlace
		if arePackageFiles {
			size += " as package files, often several times that once installed"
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
