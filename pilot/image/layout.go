package image

import (
	"archive/tar"
	"cmp"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Limits on the metadata of an image.
const (
	maxJSON      = 8 << 20 // bytes of a manifest or configuration
	maxManifests = 256     // manifests in one layout
	maxLayers    = 256
	maxMembers   = 100_000 // files in an archive
)

// ManifestName is the name of the file that lists the images in a Docker archive. Its content is a JSON array of
// [Manifest].
const ManifestName = "manifest.json"

// A Manifest names the files of one image by their paths in an archive or directory.
type Manifest struct {
	Config   string
	Layers   []string
	RepoTags []string `json:",omitempty"`
}

// An opener opens a file of an archive or directory.
type opener func(name string) (*io.SectionReader, error)

// A candidate is one of the images in a layout.
type candidate struct {
	Manifest
	raw    []byte
	config struct {
		OS, Architecture, Variant string

		Config Config
		RootFS struct {
			DiffIDs []string `json:"diff_ids"`
		}
	}
}

// readLayout reads the image that o selects. New versions of Docker write both a Docker manifest and an OCI
// index. The index is then needed only for further platforms.
func (img *Image) readLayout(open opener, o Options) error {
	var manifests []Manifest
	if _, err := readJSON(open, ManifestName, &manifests); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	c, err := choose(open, manifests, o)
	if err != nil {
		index := indexReader{open: open}
		if indexErr := index.read("index.json", nil); indexErr != nil && len(manifests) == 0 {
			return indexErr
		}
		if c, err = choose(open, append(manifests, index.manifests...), o); err != nil {
			return err
		}
	}

	diffIDs := c.config.RootFS.DiffIDs
	if len(c.Layers) != len(diffIDs) || len(diffIDs) > maxLayers {
		return corruptf("the manifest lists %d layers, and the configuration %d; the limit is %d", len(c.Layers), len(diffIDs), maxLayers)
	}

	img.RawConfig = c.raw
	img.Config = c.config.Config
	img.Config.EnvScripts = nil

	for i, name := range c.Layers {
		content, err := open(name)
		if err != nil {
			return fmt.Errorf("layer %d: %w", i+1, err)
		}
		layer := Layer{Content: content, Digest: digestIn(name), DiffID: diffIDs[i]}
		if layer.Digest == "" && compressionOf(content) == uncompressed {
			layer.Digest = layer.DiffID
		}
		img.Layers = append(img.Layers, layer)
	}
	return nil
}

// choose returns the only image for the platform and the tag in o.
func choose(open opener, manifests []Manifest, o Options) (*candidate, error) {
	if len(manifests) == 0 || len(manifests) > maxManifests {
		return nil, unknownFormat()
	}

	var best *candidate
	var tags []string
	ambiguous := false
	mismatch := &PlatformError{Want: "linux/" + o.Arch}
	for _, m := range manifests {
		tags = append(tags, m.RepoTags...)
		if o.Tag != "" && !slices.ContainsFunc(m.RepoTags, func(tag string) bool { return tag == o.Tag || strings.HasSuffix(tag, ":"+o.Tag) }) {
			continue
		}

		c := &candidate{Manifest: m}
		var err error
		if c.raw, err = readJSON(open, m.Config, &c.config); err != nil {
			return nil, err
		}

		platform := cmp.Or(c.config.OS, "linux") + "/" + cmp.Or(c.config.Architecture, o.Arch)
		switch {
		case platform == "unknown/unknown": // an attestation
		case platform != mismatch.Want:
			mismatch.Have = append(mismatch.Have, printable(platform))
		case best == nil || c.config.Variant < best.config.Variant: // the lowest variant runs on the most processors
			best = c
			ambiguous = false
		case c.config.Variant == best.config.Variant && !slices.Equal(c.raw, best.raw):
			ambiguous = true
		}
	}

	switch {
	case best != nil && !ambiguous:
		return best, nil
	case best == nil && len(mismatch.Have) > 0:
		return nil, mismatch
	}

	problem := "the file has several images"
	if best == nil {
		problem = fmt.Sprintf("the file has no image with the tag %q", o.Tag)
	}
	tags = slices.Compact(slices.Sorted(slices.Values(tags)))
	return nil, hint.Errorf(errors.New(problem), "use --image docker-archive:FILE:TAG or oci:FILE:TAG with one of these tags: %s", printable(strings.Join(tags, ", ")))
}

// printable returns a short form of a text from an image, without control characters.
func printable(text string) string {
	return strings.Trim(fmt.Sprintf("%.200q", text), `"`)
}

// An indexReader collects the manifests that an OCI index refers to.
type indexReader struct {
	open      opener
	visited   int
	manifests []Manifest
}

type descriptor struct {
	Digest      string
	Annotations map[string]string
}

// path returns the path of the descriptor's content in an OCI layout.
func (d descriptor) path() string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

// read reads an index or a manifest. It ignores a missing one, because an archive may contain only some of the
// platforms that its index lists.
func (r *indexReader) read(name string, tags []string) error {
	r.visited++
	if r.visited > maxManifests {
		return corruptf("the index lists more than %d manifests", maxManifests)
	}

	var doc struct {
		Manifests []descriptor
		Config    descriptor
		Layers    []descriptor
	}
	if _, err := readJSON(r.open, name, &doc); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	if doc.Config.Digest != "" {
		m := Manifest{Config: doc.Config.path(), RepoTags: tags}
		for _, layer := range doc.Layers {
			m.Layers = append(m.Layers, layer.path())
		}
		r.manifests = append(r.manifests, m)
	}

	for _, d := range doc.Manifests {
		tags := slices.Clip(tags)
		if tag := d.Annotations["org.opencontainers.image.ref.name"]; tag != "" {
			tags = append(tags, tag)
		}
		if err := r.read(d.path(), tags); err != nil {
			return err
		}
	}
	return nil
}

// readJSON decodes a file into v, and returns its content. It verifies a file that is named by its digest.
func readJSON(open opener, name string, v any) ([]byte, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	if f.Size() > maxJSON {
		return nil, corruptf("%.200q is larger than %d MiB", name, maxJSON>>20)
	}
	data, err := io.ReadAll(Verify(f, digestIn(name)))
	if err != nil {
		return nil, fmt.Errorf("read %.200q: %w", name, err)
	}
	if err := json.Unmarshal(data, v); err != nil {
		return nil, corruptf("%.200q: %v", name, err)
	}
	return data, nil
}

// digestIn returns the digest that is part of the path of a blob or of Docker's configuration file. It returns ""
// for other paths.
func digestIn(name string) string {
	if rest, ok := strings.CutPrefix(name, "blobs/"); ok {
		return strings.Replace(rest, "/", ":", 1)
	}
	if sum, ok := strings.CutSuffix(name, ".json"); ok && len(sum) == 2*sha256.Size && strings.Trim(sum, "0123456789abcdef") == "" {
		return "sha256:" + sum
	}
	return ""
}

// Verify returns a reader that fails with [ErrCorrupt] at the end of r, unless the data has the given digest. An
// empty digest is not checked.
func Verify(r io.Reader, digest string) io.Reader {
	switch {
	case digest == "":
		return r
	case strings.HasPrefix(digest, "sha512:"):
		return &verifier{r, "sha512", sha512.New(), digest}
	}
	return &verifier{r, "sha256", sha256.New(), digest}
}

type verifier struct {
	r         io.Reader
	algorithm string
	hash      hash.Hash
	want      string
}

func (v *verifier) Read(p []byte) (int, error) {
	n, err := v.r.Read(p)
	v.hash.Write(p[:n])
	if err != io.EOF {
		return n, err
	}
	if got := fmt.Sprintf("%s:%x", v.algorithm, v.hash.Sum(nil)); got != v.want {
		return n, corruptf("the digest is %.19s, but should be %.19s", got, printable(v.want))
	}
	return n, io.EOF
}

// An archive gives random access to the files of an uncompressed tar archive.
type archive struct {
	file    io.ReaderAt
	members map[string]member
}

type member struct {
	offset, size int64
	link         string // path of another member; Docker stores a repeated layer as a link
}

func indexArchive(file *io.SectionReader) (*archive, error) {
	a := &archive{file, make(map[string]member)}
	r := tar.NewReader(file)
	for range maxMembers {
		h, err := r.Next()
		switch {
		case err == io.EOF:
			return a, nil
		case err != nil && len(a.members) == 0:
			return nil, unknownFormat()
		case err != nil:
			return nil, corruptf("the archive is damaged or incomplete: %v", err)
		}

		m := member{size: h.Size}
		if m.offset, err = file.Seek(0, io.SeekCurrent); err != nil {
			return nil, err
		}
		name := path.Clean(h.Name)
		switch h.Typeflag {
		case tar.TypeSymlink:
			m.link = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeLink:
			m.link = path.Clean(h.Linkname)
		}
		if len(name)+len(m.link) <= maxPath {
			a.members[name] = m
		}
	}
	return nil, unknownFormat()
}

func (a *archive) open(name string) (*io.SectionReader, error) {
	m, ok := a.members[path.Clean(name)]
	if m.link != "" {
		m, ok = a.members[m.link]
	}
	if !ok {
		return nil, fmt.Errorf("%.200q in the archive: %w", name, fs.ErrNotExist)
	}
	return io.NewSectionReader(a.file, m.offset, m.size), nil
}
