package appliance

import (
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"hash"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// ErrChecksum is wrapped by the error for a file that differs from the appliance's manifest.
var ErrChecksum = errors.New("does not match its checksum in the manifest")

// A checksum is a digest from a manifest. Its length identifies the algorithm.
type checksum []byte

// newHash returns the algorithm of the checksum, or nil if the checksum has no valid length.
func (c checksum) newHash() hash.Hash {
	switch len(c) {
	case sha1.Size:
		return sha1.New()
	case sha256.Size:
		return sha256.New()
	case sha512.Size:
		return sha512.New()
	}
	return nil
}

// manifestLine matches a line such as "SHA256(disk.vmdk)= 0a1b". VirtualBox adds spaces around the parentheses.
var manifestLine = lazyregexp.New(`^SHA(?:1|256|512) *\((.+)\) *= *([0-9a-fA-F]+)$`)

// readManifest reads the manifest that belongs to the descriptor, and opens the files of the image. If there is a
// manifest, it must list the descriptor and every disk.
func (a *Appliance) readManifest(descriptor string) error {
	name := strings.TrimSuffix(descriptor, path.Ext(descriptor)) + ".mf"
	for _, other := range slices.Sorted(maps.Keys(a.members)) { // in an archive, the manifest may have another name
		if a.members[name] == nil && extension(other) == ".mf" {
			name = other
		}
	}

	text, err := a.readText(name)
	a.Unverified = errors.Is(err, os.ErrNotExist)
	if err != nil && !a.Unverified {
		return err
	}
	if a.manifest, err = parseManifest(string(text)); err != nil {
		return err
	}

	var disks []string
	for _, d := range a.disks {
		if d.name != "" {
			disks = append(disks, d.name)
		}
	}

	a.others = []string{descriptor}
	for _, name := range slices.Sorted(maps.Keys(a.manifest)) {
		if name != descriptor && !slices.Contains(disks, name) {
			a.others = append(a.others, name)
		}
	}

	for _, name := range slices.Concat(a.others, disks) {
		if _, err := a.member(name); err != nil {
			return err
		}
		if !a.Unverified && a.manifest[name] == nil {
			return invalidf("the manifest has no checksum for %.64q", name)
		}
	}
	return nil
}

// parseManifest returns the checksums of a manifest, by the names of their files.
func parseManifest(text string) (map[string]checksum, error) {
	sums := make(map[string]checksum)
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		match := manifestLine.FindStringSubmatch(line)
		if match == nil || len(sums) == maxMembers {
			return nil, invalidf("line %.64q of the manifest", line)
		}
		name := path.Clean(match[1])
		sum, err := hex.DecodeString(match[2])
		if err != nil || checksum(sum).newHash() == nil || sums[name] != nil {
			return nil, invalidf("the checksum for %.64q in the manifest", name)
		}
		sums[name] = sum
	}
	return sums, nil
}
