package condafile

import (
	"crypto/md5"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// explicitMarker is the line that distinguishes a list of package URLs from a list of requirements.
const explicitMarker = "@EXPLICIT"

// IsExplicit reports whether data is an explicit list, as written by "conda list --explicit".
func IsExplicit(data []byte) bool {
	for line := range strings.Lines(string(data)) {
		if strings.TrimSpace(line) == explicitMarker {
			return true
		}
	}
	return false
}

var (
	platformName    = lazyregexp.New(`^(linux|osx|win|freebsd)-(32|64|aarch64|arm\w+|ppc\w+|riscv\d+|s390x)$`)
	platformComment = lazyregexp.New(`(?m)^# platform: (\S+)`)
)

// ParseExplicit parses an explicit list. The result has one platform, which is [NoArch] if no package needs a
// particular one. It includes the Python packages that conda-lock lists in comments.
func ParseExplicit(data []byte) (Lock, error) {
	var list []Package
	platform := NoArch
	declared := platformComment.FindSubmatch(data)

	for i, line := range strings.Split(string(data), "\n") {
		line = strings.TrimSpace(line)
		if requirement, ok := strings.CutPrefix(line, "# pip "); ok && strings.Contains(requirement, " @ ") {
			name, location, _ := strings.Cut(requirement, " @ ")
			location, sum, _ := strings.Cut(location, "#sha256=")
			list = append(list, Package{Kind: PyPI, Name: name, Location: commitAsFragment(location), SHA256: sum})
			continue
		}

		if line == "" || line == explicitMarker || line[0] == '#' {
			continue
		}

		location, sum, _ := strings.Cut(line, "#")
		p, err := condaPackageAt(location)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}

		if len(sum) == 2*md5.Size {
			p.MD5 = sum
		} else {
			p.SHA256 = strings.TrimPrefix(sum, "sha256:")
		}

		if platformName.MatchString(p.Subdir) {
			platform = p.Subdir
		} else if p.Subdir != NoArch && platform == NoArch && declared != nil { // the archive is not in a channel
			platform = string(declared[1])
		}
		list = append(list, p)
	}

	return Lock{platform: list}, nil
}

// commitAsFragment converts pip's notation for a commit, git+URL@COMMIT#subdirectory=DIR, to that of
// [Package.Location]. It returns other locations unchanged.
func commitAsFragment(location string) string {
	address, query, _ := strings.Cut(location, "#")
	at := strings.LastIndex(address, "@")
	if !strings.HasPrefix(address, "git+") || at < strings.LastIndex(address, "/") {
		return location
	}
	return address[:at] + "?" + query + "#" + address[at+1:]
}
