// Package image reads container images from files, and unpacks them without privileges.
//
// [Open] reads OCI layouts, OCI archives, the archives of "docker save", and SIF files. [Image.Unpack] writes
// the root file system. An image is hostile input, so the result differs from the image in these ways:
//
//   - All files belong to the user. Extended attributes and the setuid and setgid bits are dropped.
//   - The owner can read every file, and can read, write and search every directory.
//   - Devices, named pipes and sockets are omitted.
//
// The pilot unpacks in a child process, with [Install]. The launcher uses the package only to read archives.
// The package does not contact registries, and does not run images.
package image

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/unpack"
)

// An Image is an open container image for one processor architecture.
type Image struct {
	Config Config
	// RawConfig is the image's configuration in the JSON of the OCI image specification. It is nil for a SIF
	// file.
	RawConfig []byte
	// Layers lists the layers, the lowest first. It is empty for a SIF file.
	Layers []Layer

	partition *io.SectionReader // the squashfs file system of a SIF file
	size      int64             // bytes in the image's files, from which the limits of Unpack are derived
	counted   []fs.FileInfo     // the files that size includes
	files     []*os.File
}

// A Config holds the settings with which programs run in an image.
type Config struct {
	Env        []string
	Entrypoint []string
	Cmd        []string
	WorkingDir string `json:",omitempty"`
	// User is the name or number of the user for whom the image was built, possibly followed by a group.
	User string `json:",omitempty"`
	// EnvScripts lists the paths in the image of shell scripts that set further variables, in their order.
	EnvScripts []string `json:",omitempty"`
}

// A Layer is a tar archive of changes to the file system. It may be compressed with gzip or zstd.
type Layer struct {
	Content *io.SectionReader
	Digest  string // digest of Content, such as "sha256:HEX"; empty if the image does not state it
	DiffID  string // digest of the uncompressed archive
}

// Options select an image in a file.
type Options struct {
	// Arch is the processor architecture, as a value of GOARCH.
	Arch string
	// Tag selects one of several images in an archive. It may be empty.
	Tag string
	// Temp is a directory for the uncompressed copy of a compressed archive. The caller removes it.
	Temp string
	// MinFree is the disk space in bytes that must remain free.
	MinFree int64
}

// ErrCorrupt matches the errors for data that is damaged, or that does not match its digest.
var ErrCorrupt = errors.New("corrupt data")

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// ErrFormat matches the errors for a file that is not an image in a supported format.
var ErrFormat = errors.New("unsupported format")

func unknownFormat() error {
	return hint.Errorf(fmt.Errorf("%w: expected a Docker archive, an OCI archive or layout, or a SIF file", ErrFormat),
		"create one with docker save -o image.tar NAME, or with apptainer build image.sif SOURCE")
}

// A PlatformError reports that an image has no variant for a host.
type PlatformError struct {
	Want string   // the host's platform, such as "linux/amd64"
	Have []string // the image's platforms

	Machine bool // the image is that of a virtual machine
}

func (e *PlatformError) Error() string {
	have := strings.Join(slices.Compact(slices.Sorted(slices.Values(e.Have))), ", ")
	advice := "choose other hosts with --site"
	if !e.Machine {
		advice += ", or build the image with docker build --platform " + e.Want
	}
	return hint.Add(fmt.Sprintf("wrong architecture: the image is for %s, but the host is %s", have, e.Want), advice)
}

// Open opens the image in a file or directory. The error is a [*PlatformError] if there is no image for Linux on
// o.Arch. The content of the layers is verified only by [Image.Unpack].
func Open(path string, o Options) (*Image, error) {
	img := new(Image)
	if err := img.open(path, o); err != nil {
		img.Close()
		return nil, err
	}
	return img, nil
}

func (img *Image) open(path string, o Options) error {
	//nolint:forbidigo // the user has named this path, which may be a link; with the slash, only a directory is opened
	if layout, err := os.OpenRoot(path + "/"); err == nil {
		defer layout.Close()
		return img.readLayout(func(name string) (*io.SectionReader, error) {
			if !filepath.IsLocal(name) {
				return nil, corruptf("the path %.200q is outside the image's directory", name)
			}
			return img.addFile(disk.FS{Dir: layout}.OpenRegular(name))
		}, o)
	}

	file, err := img.addFile(disk.OpenRegular(path)) //nolint:forbidigo // as above
	if err != nil {
		return err
	}
	if isSIF(file) {
		return img.readSIF(file, o.Arch)
	}
	if compressionOf(file) != uncompressed {
		if file, err = img.inflate(file, o); err != nil {
			return err
		}
	}
	members, err := indexArchive(file)
	if err != nil {
		return err
	}
	return img.readLayout(members.open, o)
}

// addFile takes the results of opening a file, and keeps the file open until the image is closed. A file that the
// image refers to several times counts once for its size.
func (img *Image) addFile(f *os.File, err error) (*io.SectionReader, error) {
	if err != nil {
		return nil, err
	}
	img.files = append(img.files, f)
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}

	if !slices.ContainsFunc(img.counted, func(other fs.FileInfo) bool { return os.SameFile(info, other) }) {
		img.counted = append(img.counted, info)
		img.size += info.Size()
	}
	return io.NewSectionReader(f, 0, info.Size()), nil
}

// inflate returns an uncompressed copy of a compressed archive.
func (img *Image) inflate(file *io.SectionReader, o Options) (*io.SectionReader, error) {
	r, err := decompress(compressionOf(file), file)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	f, err := os.CreateTemp(o.Temp, "archive-") //nolint:forbidigo // the directory is the caller's own
	if err != nil {
		return nil, err
	}
	img.files = append(img.files, f)
	b := unpack.NewBudget(o.Temp, img.size, o.MinFree)
	size, err := b.Copy(f, b.Reader(r))
	if err != nil {
		return nil, fmt.Errorf("decompress the archive: %w", err)
	}
	return io.NewSectionReader(f, 0, size), nil
}

// Close closes the image's files.
func (img *Image) Close() {
	for _, f := range img.files {
		f.Close()
	}
}

// hasMagic reports whether r has the given bytes at an offset.
func hasMagic(r io.ReaderAt, offset int64, magic string) bool {
	got := make([]byte, len(magic))
	n, _ := r.ReadAt(got, offset) // a short file does not match
	return bytes.Equal(got[:n], []byte(magic))
}
